#!/bin/bash
# Prints the path of a binary of the latest release that CHANGELOG.md names, other than this source's own version.
# The binary is cached, because the first build takes minutes.
set -euo pipefail
cd "$(dirname "$0")/.."

own=$(sed -n 's/^const release = "\(.*\)"$/\1/p' cmd/mezzo/version.go)
if ! read -r version commit < <(sed -n "/^## $own /d"'; s/^## \([0-9.]*\) (commit \([0-9a-f]\{40\}\))$/\1 \2/p' CHANGELOG.md); then
	echo "CHANGELOG.md names no commit of an earlier release; a release needs the heading: ## VERSION (commit HASH), with all 40 digits" >&2
	exit 1
fi
if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "this checkout lacks $commit, which is release $version; get the whole history with: git fetch --unshallow" >&2
	exit 1
fi
binary=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/test/releases/$commit/mezzo
if [ ! -x "$binary" ]; then
	echo "building mezzo $version" >&2
	mkdir -p "$(dirname "$binary")"
	source=$(mktemp -d "$binary.XXXXXX")
	trap 'rm -rf "$source"' EXIT
	git archive "$commit" | tar -x -C "$source"
	CGO_ENABLED=0 go build -C "$source" -trimpath -buildvcs=false -o built \
		-ldflags "-s -w -X main.version=v$version -X main.commit=$commit" ./cmd/mezzo >&2
	mv "$source/built" "$binary"
fi
echo "$binary"
