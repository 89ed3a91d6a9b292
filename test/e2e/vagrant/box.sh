#!/bin/bash
# box.sh KERNEL_ARGUMENTS builds a Vagrant box for libvirt, adds it to VAGRANT_HOME, and prints its name. It needs root.
#
# The box is the image of ../vm/build-image.sh, with what Vagrant expects: a user with sudo, and DHCP on the first network
# device. It has no boot loader, so its own Vagrantfile passes the kernel to QEMU. The name has a hash of all inputs.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
image=$("$here/../vm/build-image.sh")
name=mezzo/e2e-$(cat "$0" "$image/key.pub" - <<<"$1" | sha256sum | cut -c1-12)

boxes=$(vagrant box list | awk '/^mezzo\/e2e-/ { print $1 }')
for box in $boxes; do
	[ "$box" = "$name" ] || vagrant box remove --force "$box" >&2
done
if grep -qx "$name" <<<"$boxes"; then
	echo "$name"
	exit
fi

work=$(mktemp -d "$VAGRANT_HOME/box.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT
cd "$work"
cp --sparse=always "$image"/{disk.raw,vmlinuz,initrd,key} .
mkdir root

cat >setup.sh <<'END'
export DEBIAN_FRONTEND=noninteractive
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin /usr/sbin/policy-rc.d
systemctl unmask systemd-udev-trigger.service systemd-udevd.service systemd-udevd-control.socket systemd-udevd-kernel.socket \
	systemd-networkd.service systemd-networkd.socket systemd-modules-load.service
apt-get update -qq
apt-get install -y -qq --no-install-recommends sudo udev
apt-get clean
rm -rf /usr/sbin/policy-rc.d /var/lib/apt/lists/*
: >/etc/resolv.conf

useradd --create-home --shell /bin/bash --password '*' vagrant
echo 'vagrant ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/vagrant
cp -r /root/.ssh /home/vagrant
chown -R vagrant: /home/vagrant/.ssh

printf '[Match]\nName=eth0\n[Network]\nDHCP=ipv4\n[DHCPv4]\nClientIdentifier=mac\n' >/etc/systemd/network/eth0.network
systemctl enable systemd-networkd
systemctl disable serial-agent systemd-networkd-wait-online
END
unshare --mount --propagation private sh -ec '
	mount -o loop disk.raw root
	mount -t proc proc root/proc
	mount --bind /dev root/dev
	cat /etc/resolv.conf >root/etc/resolv.conf
	chroot root sh -euc "$(cat setup.sh)"
	umount -R root' >log 2>&1 || { tail -n 20 log >&2; exit 1; }

qemu-img convert -O qcow2 disk.raw box.img
echo "{\"provider\": \"libvirt\", \"format\": \"qcow2\", \"virtual_size\": $(($(stat -c %s disk.raw) >> 30))}" >metadata.json
cat >Vagrantfile <<END
Vagrant.configure("2") do |config|
  config.vm.guest = :debian
  config.ssh.private_key_path = File.join(__dir__, "key")
  config.vm.provider :libvirt do |v|
    v.kernel = File.join(__dir__, "vmlinuz")
    v.initrd = File.join(__dir__, "initrd")
    v.cmd_line = "console=ttyS0 quiet panic=-1 psi=1 net.ifnames=0 ipv6.disable=1 mitigations=off nowatchdog $1"
  end
end
END
tar -cf e2e.box metadata.json Vagrantfile box.img vmlinuz initrd key
vagrant box add --name "$name" e2e.box >&2
echo "$name"
