#!/bin/sh
# build.sh builds the page into dist, and records in dist.sum from which sources. `make ui` runs it.
set -eu
cd "$(dirname "$0")"

if ! node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)'; then
	echo "building the page needs Node.js 26 or newer: see https://nodejs.org/en/download" >&2
	exit 1
fi
node_modules/.bin/vite build --logLevel warn
# TestBuildIsCurrent lists the same files.
find index.html package-lock.json tsconfig.json vite.config.ts src -type f ! -name '.*' ! -name '*~' | LC_ALL=C sort | xargs sha256sum >dist.sum
