#!/bin/sh
# Runs after an installation or upgrade of the .deb or the .rpm. It starts no daemon that is not running.
set -e
rm -rf /usr/lib/mezzo-removed # see preremove.sh
systemd-sysusers mezzo.conf
[ -d /run/systemd/system ] || exit 0

# Release 0.1.0 has started containerd and the sidecars in scopes that a shutdown would stop before the tasks.
slice=/sys/fs/cgroup/mezzo.slice
[ -d $slice ] || slice=/sys/fs/cgroup/systemd/mezzo.slice # cgroups v1
scopes=$(cd $slice 2>/dev/null && ls -d -- *.scope 2>/dev/null | xargs) || true
if [ -n "$scopes" ]; then
	mkdir -p /run/systemd/system/mezzo-shutdown.service.d
	printf '[Unit]\nAfter=%s\n' "$scopes" >/run/systemd/system/mezzo-shutdown.service.d/scopes.conf
fi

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
