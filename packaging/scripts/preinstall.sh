#!/bin/sh
# Runs before an installation or upgrade, while the old program is still installed. If it fails, the package changes nothing.
#
# A master of 0.4.0 refuses to start while a role lends its guarantee. By then, the agent beside it would be upgraded for good.
set -e
mezzo version 2>/dev/null | grep -q '^mezzo 0\.3\.' || exit 0
if ! quotas=$(timeout 30 mezzo roles quota ls -o json </dev/null 2>/dev/null); then
	echo 'mezzo: this machine could not ask the masters whether a role lends its guarantee. If one does, an upgraded master refuses to start.' >&2
	exit 0
fi
echo "$quotas" | grep -q '"reclaim_after_seconds"' || exit 0
cat >&2 <<'END'
mezzo: a role lends its guarantee, which 0.4.0 can't do. Nothing was changed.
mezzo: `sudo mezzo roles quota ls` shows such roles under RECLAIMS AFTER. For each, run:
  sudo mezzo roles quota set ROLE --lend=false
mezzo: add a lower --guarantee if other roles need that capacity for work that is not preemptible. Then install this package again.
END
exit 1
