#!/bin/bash
# Runs every fuzz test of the module, each for the given time: test/fuzz.sh 20s
set -eu -o pipefail
for p in $(go list ./...); do
	tests=$(go test -list '^Fuzz' "$p")
	for f in $(grep '^Fuzz' <<<"$tests" || true); do
		echo "$p $f"
		go test -run '^$' -fuzz "^$f\$" -fuzztime "$1" -fuzzminimizetime 10x "$p"
	done
done
