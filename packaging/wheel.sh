#!/bin/bash
# wheel.sh VERSION DIR builds the Python package into DIR. dist.sh runs it, and sets SOURCE_DATE_EPOCH.
set -euo pipefail
version=$1 out=$(realpath "$2")
cd "$(dirname "$0")/.."

# The wheel records the release of setuptools, so only a fixed one gives the same bytes.
setuptools_version=84.2.1
setuptools=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/setuptools-$setuptools_version
if [ ! -d "$setuptools" ]; then
	python3 -m pip install --quiet --upgrade --target="$setuptools.new" setuptools==$setuptools_version
	mv "$setuptools.new" "$setuptools"
fi

source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
cp --no-preserve=mode LICENSE "$source"
cd client/python
git ls-files -z src | xargs -0 cp --no-preserve=mode --parents -t "$source"
sed "s/^version = .*/version = \"$version\"/" pyproject.toml >"$source/pyproject.toml"
cd "$source"
PYTHONPATH=$setuptools python3 -S -c 'import sys, setuptools.build_meta as b; b.build_wheel(sys.argv[1])' "$out" >/dev/null
