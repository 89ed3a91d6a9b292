#!/bin/sh
# Runs after an installation or upgrade of the .deb or the .rpm. It starts nothing that is not running.
set -e
rm -rf /usr/lib/mezzo-removed # see preremove.sh
systemd-sysusers mezzo.conf
[ -d /run/systemd/system ] || exit 0

systemctl daemon-reload
for unit in mezzo-master.service mezzo-agent.service; do
	# On Debian, deb-systemd-invoke lets the operator forbid restarts with policy-rc.d.
	$(command -v deb-systemd-invoke || echo systemctl) try-restart $unit ||
		echo "mezzo: $unit did not restart; see: journalctl -u $unit" >&2
done
