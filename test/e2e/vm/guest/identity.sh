#!/bin/sh
# identity NAME MAC ADDRESS/PREFIX EPOCH SEED: gives a restored machine its identity: clock,
# randomness, host name, machine id, network. SEED is 64 hex digits.
set -eu
name=$1 mac=$2 cidr=$3 epoch=$4 seed=$5

date -s "@$epoch" >/dev/null
# 0x5207 is RNDRESEEDCRNG: every process's next random byte comes from the new seed.
perl -e 'open F, "+>", "/dev/urandom" or die; syswrite F, pack("H*", $ARGV[0]); ioctl(F, 0x5207, 0) or die "reseed: $!"' "$seed"
printf '%.32s\n' "$seed" >/run/machine-id
mount --bind /run/machine-id /etc/machine-id
hostname "$name"
printf '127.0.0.1 localhost\n' >/etc/hosts
ip link set eth0 down
ip link set eth0 address "$mac"
ip addr add "$cidr" dev eth0
ip link set eth0 up
