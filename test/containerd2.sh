#!/bin/sh
# containerd2.sh builds the newest containerd once and prints its location, so that tests can
# run against both it and Debian's 1.6. Parts that mezzo does not use (CRI, other snapshotters)
# are left out.
set -eu
version=v2.4.4
dir=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/test/containerd-$version
if [ ! -x "$dir/containerd" ]; then
	echo "building containerd $version" >&2
	mkdir -p "$dir"
	new=$(mktemp -d "$dir/new.XXXXXX")
	trap 'rm -rf "$new"' EXIT
	CGO_ENABLED=0 GOBIN=$new go install -tags 'no_cri no_btrfs no_devmapper no_zfs no_tracing' \
		github.com/containerd/containerd/v2/cmd/containerd@$version \
		github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2@$version
	mv -f "$new/containerd-shim-runc-v2" "$dir/"
	mv -f "$new/containerd" "$dir/" # moved last: its presence marks a complete build
fi
echo "$dir/containerd"
