#!/bin/sh
# Runs after a removal, purge or upgrade. It must never delete anything below /var/lib/mezzo, which holds the volumes and all keys.
# The user mezzo stays too, because it owns files there.
set -e
case $1 in remove | purge | 0) ;; *) exit 0 ;; esac

if [ "$1" = purge ]; then
	kept=/usr/lib/mezzo-removed # see preremove.sh
	if [ -x $kept/mezzo ]; then
		$kept/mezzo admin cleanup --stop-tasks --config=$kept/agent.conf || echo "mezzo: a reboot undoes the remaining changes." >&2
	fi
	rm -rf $kept
	# Only the files of `mezzo init` and `mezzo join` go. They may be all that says where the data are.
	for file in /etc/mezzo/master.conf.d/50-cluster.conf /etc/mezzo/agent.conf.d/50-cluster.conf; do
		[ -f $file ] || continue
		echo "mezzo: removing $file" >&2
		sed -n 's/^work_dir=/mezzo: its work_dir is kept: /p' $file >&2
		rm -f $file
	done
	rmdir /etc/mezzo/master.conf.d /etc/mezzo/agent.conf.d /etc/mezzo 2>/dev/null || true # they may have the operator's files
fi

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# Without its file, this unit has no command, so its stop ends no task. It would otherwise stay active until a reboot.
	systemctl stop mezzo-shutdown.service 2>/dev/null || true # fails if it is not active
fi
[ ! -d /var/lib/mezzo ] || echo "mezzo: volumes and the cluster's state are kept in /var/lib/mezzo." >&2
