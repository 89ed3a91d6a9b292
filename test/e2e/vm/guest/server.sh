#!/bin/sh
# server.sh configures the image of a server. Unlike small.sh it turns off nothing that Debian starts, except for the programs
# that a test turns on itself. The kernel's command line gives a machine its name and addresses.
set -eu

install -m755 "$(dirname "$0")/storage.sh" /usr/local/sbin/create-storage
systemctl -q enable systemd-networkd systemd-network-generator systemd-resolved
systemctl -q disable firewalld ufw docker.service docker.socket
# The machines can't reach a mirror.
systemctl -q disable apt-daily.timer apt-daily-upgrade.timer
# Cards that get their addresses from the kernel's command line would lack a link-local one.
for card in eno1 eno2; do
	mkdir "/etc/systemd/network/70-$card.network.d"
	printf '[Network]\nLinkLocalAddressing=ipv6\n' >"/etc/systemd/network/70-$card.network.d/link-local.conf"
done
ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
mkdir -p /var/log/journal
# The kernel starts with one CPU; serverKernel says why.
echo 'w /sys/devices/system/cpu/cpu*/online - - - - 1' >/etc/tmpfiles.d/cpus.conf
printf 'MaxStartups 100:30:200\nMaxSessions 200\n' >>/etc/ssh/sshd_config.d/image.conf

rm -f /etc/hostname
printf '127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n' >/etc/hosts
echo '/dev/vda / ext4 noatime 0 0' >/etc/fstab
rm -f /var/lib/dbus/machine-id
: >/etc/machine-id
