#!/bin/bash
# Prints the path of a binary of the latest release before HEAD, or of bin/mezzo while there is none.
# The binary is cached, because the first build takes minutes.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ "$(git rev-parse --is-shallow-repository)" = true ]; then
	echo "this checkout may lack the tags of releases; get the whole history with: git fetch --unshallow --tags" >&2
	exit 1
fi
if ! tag=$(git describe --tags --abbrev=0 --match 'v[0-9]*' HEAD^ 2>/dev/null); then
	echo "there is no release yet, so the upgrade goes from this build to itself" >&2
	echo "$PWD/bin/mezzo"
	exit
fi
commit=$(git rev-parse "$tag^{commit}")
binary=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/test/releases/$commit/mezzo
if [ ! -x "$binary" ]; then
	echo "building mezzo $tag" >&2
	mkdir -p "$(dirname "$binary")"
	source=$(mktemp -d "$binary.XXXXXX")
	trap 'rm -rf "$source"' EXIT
	git archive "$commit" | tar -x -C "$source"
	CGO_ENABLED=0 go build -C "$source" -trimpath -buildvcs=false -o built \
		-ldflags "-s -w -X main.version=$tag -X main.commit=$commit" ./cmd/mezzo >&2
	mv "$source/built" "$binary"
fi
echo "$binary"
