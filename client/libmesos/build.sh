#!/bin/sh
# build.sh FILE [ARCH] builds libmesos.so and writes it to FILE. It needs Go and a JDK.
# Without ARCH, it builds for this machine with the local C compiler. With ARCH (amd64 or
# arm64), it links against glibc 2.17, so that any distribution since 2014 can load the
# library. That also needs Python, because pip installs the cross-compiler (ziglang).
set -eu
file=$1 arch=${2:-}
cd "$(dirname "$0")/../.."

jdk=${JAVA_HOME:-$(dirname "$(dirname "$(readlink -f "$(command -v javac)")")")}
export CGO_ENABLED=1 CGO_CFLAGS="-std=gnu23 -O2 -I$jdk/include -I$jdk/include/linux"

if [ -n "$arch" ]; then
	case $arch in
	amd64) cpu=x86_64 ;;
	arm64) cpu=aarch64 ;;
	*)
		echo "build.sh: unknown architecture $arch: must be amd64 or arm64" >&2
		exit 2
		;;
	esac
	zig=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/ziglang-0.17.1
	if [ ! -d "$zig" ]; then
		mkdir -p "$(dirname "$zig")"
		new=$(mktemp -d "$zig.XXXXXX")
		python3 -m pip install --quiet --target="$new" ziglang==0.17.1
		mv "$new" "$zig"
	fi
	export GOARCH="$arch" CC="$zig/ziglang/zig cc -target $cpu-linux-gnu.2.17 -fno-sanitize=undefined"
fi

mkdir -p "$(dirname "$file")"
# Build in a temporary directory, because c-shared also writes a C header next to the library.
# The build ID and the debug information of the C runtime would depend on the paths of this machine.
go build -tags libmesos -trimpath -buildmode=c-shared -ldflags='-s -w -buildid= -extldflags=-s' -o "$file.new/libmesos.so" ./client/libmesos
mv -f "$file.new/libmesos.so" "$file"
rm -r "$file.new"
