#!/bin/bash
# lint-scripts.sh runs ruff on the Python files and shellcheck on the shell scripts, apart from those in test/unlinted.txt.
set -euo pipefail
cd "$(dirname "$0")/.."

version=0.17.9
ruff=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/test/ruff-$version
test/deps.sh scripts
if [ ! -d "$ruff" ]; then
	mkdir -p "$(dirname "$ruff")"
	new=$(mktemp -d "$ruff.XXXXXX")
	python3 -m pip install --quiet --disable-pip-version-check --target="$new" "ruff==$version"
	mv "$new" "$ruff"
fi

# files PATTERN FIRST-LINE prints the files to check whose name or whose first line matches. A NUL ends each name.
files() {
	{
		git ls-files -z --cached --others --exclude-standard "$1"
		git grep -z --untracked -nIE "$2" | tr '\0\n' '\t\0' | sed -zn 's/^\([^\t]*\)\t1\t.*/\1/p'
	} | sort -zu | { grep -zvxFf test/unlinted.txt || true; }
}

code=0
# ANN demands type annotations. The client and the tests' programs also run in images with Debian 12's Python.
files '*.py' '^#!.*python' | xargs -0r "$ruff/bin/ruff" check --no-cache --select=E,F,W,B,I,UP,ANN --line-length=140 \
	--target-version=py315 --config='per-file-target-version={"client/python/**" = "py311", "**/{testdata,jobs}/**" = "py311"}' \
	--config='lint.isort.known-first-party=["mezzo"]' || code=1
files '*.sh' '^#!.*[/ ](ba|da)?sh\b' | xargs -0r shellcheck --external-sources || code=1
exit $code
