#!/bin/sh
# host-deps.sh [PACKAGE…] installs the packages that this machine (Debian or Ubuntu) needs to build and run
# the e2e nodes, and the named ones. It exits immediately if they are all installed.
exec "$(dirname "$0")/../../apt-install.sh" \
	mmdebstrap qemu-system-x86 qemu-utils openssh-client iproute2 e2fsprogs cpio xz-utils util-linux kmod crun "$@"
