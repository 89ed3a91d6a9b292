#!/bin/bash
# Runs every fuzz test of the module, each for the given time: test/fuzz.sh 20s
#
# Before Go 1.27, a fuzz test sometimes fails with "context deadline exceeded" when its time is up
# (go.dev/issue/75804). The script ignores that error unless a failing input is reported too.
set -eu -o pipefail
log=$(mktemp)
trap 'rm -f "$log"' EXIT
for p in $(go list ./...); do
	tests=$(go test -list '^Fuzz' "$p")
	for f in $(grep '^Fuzz' <<<"$tests" || true); do
		echo "$p $f"
		go test -run '^$' -fuzz "^$f\$" -fuzztime "$1" -fuzzminimizetime 10x "$p" 2>&1 | tee "$log" && continue
		grep -A1 -- '^--- FAIL: ' "$log" | grep -qx ' *context deadline exceeded' && ! grep -q 'Failing input' "$log" || exit 1
	done
done
