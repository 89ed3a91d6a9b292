#!/bin/sh
# Runs after an installation or upgrade of the .deb or the .rpm. It starts no daemon that is not running.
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
# Tasks may run while their agent is stopped. This unit has no process, and a running agent has started it already.
if systemctl is-active --quiet mezzo-tasks.service; then
	systemctl start --no-block mezzo-shutdown.service || true # fails if the operator has masked it
fi
