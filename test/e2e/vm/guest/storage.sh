#!/bin/sh
# create-storage runs in the first boot of a server. /var/lib/mezzo becomes XFS with project quotas and noexec, on LVM over RAID 1
# over two NVMe disks. It also adds swap.
set -eu
disk=/dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_raid

udevadm wait ${disk}0 ${disk}1
mdadm --create /dev/md0 --run --level=1 --raid-devices=2 --assume-clean --bitmap=none --homehost=any ${disk}0 ${disk}1
mdadm --detail --scan >>/etc/mdadm/mdadm.conf
vgcreate vg /dev/md0
lvcreate --yes --name data --size 20G vg
mkfs.xfs -qK /dev/vg/data
mkdir /var/lib/mezzo

fallocate --length 512M /swap
chmod 600 /swap
mkswap -q /swap

# An emulated machine on a busy host may need longer than the default of 90 s to find its disks.
cat >>/etc/fstab <<'EOF'
/dev/vg/data /var/lib/mezzo xfs prjquota,noexec,nosuid,nodev,x-systemd.device-timeout=10min 0 0
/swap none swap sw 0 0
EOF
