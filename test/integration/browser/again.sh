#!/bin/sh
# again.sh [ARG]… runs `playwright test ARG…` on the cluster of `go test ./test/integration/browser -v -stay`. The page comes from
# this checkout's ui/dist, so `make ui` is enough after a change.
set -eu
cd "$(dirname "$0")"
pid=
for candidate in $(pgrep --full '^/proc/self/exe .*TestBrowser.*-stay=true'); do
	# Another checkout may keep a cluster too.
	[ "$(readlink "/proc/$candidate/cwd")" != "$(pwd -P)" ] || pid=$candidate
done
[ -n "$pid" ] || {
	echo "again.sh: no cluster; start one with: go test ./test/integration/browser -v -stay -timeout 0" >&2
	exit 1
}
dir=$(tr '\0' '\n' <"/proc/$pid/environ" | sed -n 's/^MEZZO_NETNS_DIR=//p')
[ -d node_modules ] || npm ci --silent --ignore-scripts
exec nsenter --target "$pid" --net env MEZZO_CLUSTER="$dir/cluster.json" MEZZO_UI="$PWD/../../../ui/dist" node_modules/.bin/playwright test "$@"
