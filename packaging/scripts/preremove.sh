#!/bin/sh
# Runs before a removal or upgrade. For a removal, dpkg passes "remove" and rpm passes 0.
set -e
case $1 in remove | 0) ;; *) exit 0 ;; esac

systemctl --quiet disable mezzo-agent.service mezzo-master.service || true # fails if the operator has masked one
[ -d /run/systemd/system ] || exit 0

systemctl stop mezzo-agent.service mezzo-master.service
mezzo admin cleanup && exit 0

# A removal stops no task, so the cleanup must wait. A purge comes after the program and agent.conf are gone, so both are kept.
kept=/usr/lib/mezzo-removed
rm -rf $kept
mkdir $kept
ln /usr/bin/mezzo $kept/mezzo 2>/dev/null || cp /usr/bin/mezzo $kept/mezzo
cp -p /etc/mezzo/agent.conf $kept/agent.conf || : >$kept/agent.conf
ln -s /etc/mezzo/agent.conf.d $kept/agent.conf.d
cat >&2 <<END
mezzo: running tasks continue, and a reinstalled agent takes them over. A reboot would end them without their grace periods.
mezzo: to stop them and clean up, purge the package, or run:
  sudo $kept/mezzo admin cleanup --stop-tasks --config=$kept/agent.conf && sudo rm -r $kept
END
