# shellcheck shell=bash disable=SC2034 # build-image.sh reads this file
# A machine that looks like a server: Debian 13, with the daemons that a server has. See docs/design/testing.md#the-server-vm.
suite=trixie
packages=(systemd systemd-sysv kmod udev dbus libpam-systemd systemd-resolved openssh-server ca-certificates apparmor chrony
	containerd runc mdadm lvm2 xfsprogs e2fsprogs firewalld ufw docker.io docker-cli nftables iptables
	iproute2 procps busybox-static curl tcpdump ethtool iputils-ping numactl jq)
install=('guest/kernel.sh linux-image-amd64')
configure=(guest/access.sh guest/server.sh)
files=(guest/serial-agent.sh guest/storage.sh)
emulator=qemu-system-x86_64
