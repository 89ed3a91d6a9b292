#!/bin/bash
# phase.sh NAME COMMAND… runs one phase of the tests, and adds a line with its times to bin/phases.txt. The CPU time
# leaves out the VM and what runs in a test's own namespaces.
set -u
name=$1
shift
start=$(date +%T)
exec {out}>&1 {err}>&2
TIMEFORMAT='%0R %0U %0S'
times=$({ time "$(dirname "$0")/progress.sh" "$name" "$@" >&$out 2>&$err {out}>&- {err}>&-; } 2>&1)
code=$?
read -r wall user system <<<"$times"
result=ok
[ $code = 0 ] || result=FAIL
mkdir -p bin
printf '%-4s %-22s from %s %5d s %5d s of CPU\n' $result "$name" "$start" "$wall" $((user + system)) >>bin/phases.txt
exit $code
