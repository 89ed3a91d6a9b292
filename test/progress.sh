#!/bin/bash
# progress.sh NAME COMMAND… runs a command that may be silent for minutes. It says on stderr when the command begins and
# ends, and every PROGRESS_SECONDS (30) that it still runs. It exits with the command's code.
set -u
name=$1
shift
say() { printf '== %s: %s\n' "$name" "$*" >&2; }
took() { printf '%d min %02d s' $((SECONDS / 60)) $((SECONDS % 60)); }

# The loop ends by itself if this script is killed. Its sleep keeps no pipe of the caller open.
while sleep "${PROGRESS_SECONDS:-30}" >/dev/null 2>&1 && kill -0 $$ 2>/dev/null; do say "still runs, after $(took)"; done >/dev/null &
trap 'kill $! 2>/dev/null' EXIT

say begins
"$@"
code=$?
if [ $code = 0 ]; then say "done in $(took)"; else say "FAILED after $(took)"; fi
exit $code
