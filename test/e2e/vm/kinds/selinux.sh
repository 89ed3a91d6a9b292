# shellcheck shell=bash disable=SC2034 # build-image.sh reads this file
# A small machine with Debian 13 and its SELinux policy, enforcing.
suite=trixie
packages=(systemd systemd-sysv kmod dbus openssh-server containerd runc iproute2 procps busybox-static
	selinux-policy-default policycoreutils)
install=('guest/kernel.sh linux-image-cloud-amd64')
configure=(guest/access.sh guest/small.sh guest/selinux.sh)
files=(guest/serial-agent.sh guest/identity.sh)
emulator=qemu-system-x86_64
