#!/bin/bash
# run.sh [-stay] is `make demo`. It builds the programs, prepares this machine or a VM meanwhile, and runs the demo.
set -euo pipefail
cd "$(dirname "$0")/../../.."

# The demo runs on this machine, unless there is a reason for a VM.
reason="" sudo=""
if [ "$(id -u)" != 0 ]; then
	reason="you are not root" sudo=sudo
	echo "The demo uses sudo to install packages, and to start a VM."
	sudo true
elif [ ! -e /sys/fs/cgroup/cgroup.controllers ]; then
	reason="this machine has no cgroups v2"
elif ! cat /proc/pressure/memory >/dev/null 2>&1; then
	reason="this machine's kernel does not measure pressure (PSI)"
elif grep -qsE ':(0050|01BB) 0+:0000 0A' /proc/net/tcp /proc/net/tcp6; then
	reason="another program listens on port 80 or 443"
fi

quietly() { "$@" 2>&1 | sed -u '/^go: downloading /d'; }
mkdir -p bin
quietly test/progress.sh "build mezzo and the demo" sh -ec 'make -s build; go build -o bin/demo ./test/tools/demo' &
build=$!

if [ -z "$reason" ]; then
	test/progress.sh "install packages" test/deps.sh demo
else
	echo "The demo runs in a VM, because $reason."
	test/progress.sh "install QEMU" test/e2e/vm/host-deps.sh busybox-static
	quietly go build -o bin/vm ./test/e2e/vm
	trap '$sudo bin/vm down' EXIT
	$sudo test/progress.sh "build and boot the VM" bin/vm up -fresh
fi
wait $build
$sudo bin/demo ${reason:+-vm} "$@"
