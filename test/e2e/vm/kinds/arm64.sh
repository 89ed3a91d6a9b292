# shellcheck shell=bash disable=SC2034 # build-image.sh reads this file
# A small machine with Debian 13 for arm64. Its packages are only unpacked, so the list must name the essential ones too.
suite=trixie arch=arm64
packages=(base-files base-passwd bash dash coreutils findutils grep sed util-linux mount hostname libc-bin perl-base
	systemd systemd-sysv kmod dbus openssh-server containerd runc iproute2 procps busybox-static linux-image-cloud-arm64)
install=()
configure=(guest/unpacked.sh guest/access.sh guest/small.sh guest/arm64.sh)
files=(guest/serial-agent.sh guest/identity.sh)
emulator=qemu-system-aarch64
