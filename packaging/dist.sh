#!/bin/bash
# dist.sh ARCH… builds a release into dist/. `make dist` runs it, after it has built bin/mezzo, and sets LDFLAGS
# and MACOS, which lists the architectures for macOS.
#
# For each ARCH there is a static binary, libmesos, a .deb, a .rpm and an SBOM. The commands for macOS and the Python
# wheel have an SBOM too. The same commit and Go release give the same bytes: all times are that of the commit,
# and no path or host name gets into a file.
#
# With TEST_DEB=FILE, it only packs bin/mezzo into that file, in seconds. That .deb is not compressed, and lacks libmesos,
# the licenses and the SBOM.
set -euo pipefail
shopt -s nullglob
cd "$(dirname "$0")/.."
umask 022
export LC_ALL=C TZ=UTC CGO_ENABLED=0
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}

# A commit without the tag of its release gets a version that sorts by time, and before that release.
release=$(sed -n 's/^const release = "\(.*\)"$/\1/p' cmd/mezzo/version.go)
version=$release~git$(date -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S)
if [ "$(git describe --tags --exact-match --dirty 2>/dev/null)" = "v$release" ]; then version=$release; fi

nfpm_version=v2.47.0
nfpm=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/nfpm-$nfpm_version/nfpm
if [ -n "$*${TEST_DEB:-}" ] && [ ! -x "$nfpm" ]; then
	echo "building nfpm $nfpm_version" >&2
	GOBIN=$(dirname "$nfpm") go install -trimpath github.com/goreleaser/nfpm/v2/cmd/nfpm@$nfpm_version
fi

out=$PWD/dist
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
mkdir -p "$stage"/{man,completions,doc,share/monitoring}

# pack ARCH FORMAT TARGET makes a package of the stage.
pack() {
	# The modes of copied files depend on the umask of the checkout.
	chmod -R u=rwX,go=rX "$stage"
	find "$stage" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
	(cd "$stage" && ARCH=$1 PACKAGE_VERSION=$version "$nfpm" package -f packaging/nfpm.yaml -p "$2" -t "$3" >/dev/null)
}

# licenses prints the licenses of all code in the binaries and in libmesos.
licenses() {
	cat LICENSE
	printf '\n\n## Go\n\n'
	cat "$(go env GOROOT)/LICENSE" 2>/dev/null || echo "BSD-3-Clause" # some distributions move this file
	local format='{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}'
	{
		CGO_ENABLED=1 go list -tags libmesos -deps -f "$format" ./cmd/mezzo ./client/libmesos
		GOOS=darwin go list -deps -f "$format" ./cmd/mezzo-macos
	} | sort -u | while read -r module dir; do
		printf '\n\n## %s\n\n' "$module"
		cat /dev/null "$dir"/{LICEN[SC]E,COPYING,NOTICE}*
	done
	printf '\n\n'
	cat ui/dist/licenses.txt
}

# The files that all architectures share.
go run ./packaging/manpages bin/mezzo "$stage/man"
gzip -9 --no-name "$stage"/man/*.1
for shell in bash zsh fish; do bin/mezzo completion $shell >"$stage/completions/$shell"; done
cp -r packaging "$stage"
for file in packaging/monitoring/*.{yml,json}; do
	[[ $file == *_test.yml ]] || cp "$file" "$stage/share/monitoring"
done
# doc.txt has git's patterns for the pages, and for the examples and sources that they link to.
xargs -a packaging/doc.txt git ls-files -z -- | xargs -0 cp --parents -t "$stage/doc"

if [ -n "${TEST_DEB:-}" ]; then
	cp bin/mezzo "$stage"
	{ grep -v 'src: libmesos.so' packaging/nfpm.yaml; echo 'deb: {compression: none}'; } >"$stage/packaging/nfpm.yaml"
	pack "$(go env GOARCH)" deb "$(realpath "$TEST_DEB")"
	exit
fi

rm -rf "$out"
mkdir -p "$out"
licenses >"$stage/doc/copyright"
for arch; do
	echo "building $arch" >&2
	GOOS=linux GOARCH=$arch go build -trimpath -buildvcs=false -ldflags "$LDFLAGS" -o "$stage/mezzo" ./cmd/mezzo
	GOFLAGS="${GOFLAGS:-} -buildvcs=false" client/libmesos/build.sh "$stage/libmesos.so" "$arch"
	if grep -laE '/go-build[0-9]|/mezzo/ziglang-' "$stage/mezzo" "$stage/libmesos.so" >&2; then
		echo "dist.sh: this file contains a path of this machine, so the release would not be reproducible" >&2
		exit 1
	fi
	go run ./packaging/sbom "$version" ui/dist/licenses.txt "$stage/mezzo" "$stage/libmesos.so" >"$stage/share/sbom.cdx.json"
	cp "$stage/mezzo" "$out/mezzo_${version}_$arch"
	cp "$stage/libmesos.so" "$out/libmesos_${version}_$arch.so"
	cp "$stage/share/sbom.cdx.json" "$out/mezzo_${version}_$arch.cdx.json"
	for format in deb rpm; do pack "$arch" $format "$out"; done
done

for arch in $MACOS; do
	echo "building $arch for macOS" >&2
	file=$out/mezzo_${version}_macos_$arch
	GOOS=darwin GOARCH=$arch go build -trimpath -buildvcs=false \
		-ldflags "-s -w -X 'main.version=$(bin/mezzo version | cut -d' ' -f2-)'" -o "$file" ./cmd/mezzo-macos
	go run ./packaging/sbom "$version" "" "$file" >"$file.cdx.json"
done

python_version=${version/\~git/.dev} # the same order, in Python's notation
packaging/wheel.sh "$python_version" "$out"
go run ./packaging/sbom "$python_version" "" >"$out/mezzo-$python_version-py3-none-any.cdx.json"

cp "$stage/doc/copyright" "$out/LICENSES.txt"
cd "$out"
files=(*)
sha256sum "${files[@]}" >SHA256SUMS
ls -l
