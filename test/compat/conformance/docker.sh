#!/bin/sh
# docker.sh unpacks Debian's Docker engine and conda-forge's Docker Compose into a cache, and prints the directory with
# their programs. It installs nothing, because Debian's package would start an engine that changes this machine's firewall.
set -eu

# Docker Compose 2.40 is the last one for the API of Debian 12's engine.
compose=2.40.1
dir=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/test/docker-$compose

if [ ! -x "$dir/bin/docker-compose" ]; then
	command -v micromamba >/dev/null || {
		echo "docker.sh: Docker Compose comes from conda-forge; install micromamba first" >&2
		exit 1
	}
	rm -rf "$dir"
	mkdir -p "$dir/bin"
	cd "$dir"
	apt-get download -qq docker.io tini >&2
	for package in *.deb; do dpkg-deb -x "$package" debian; done
	micromamba create -qy -p "$dir/conda" -c conda-forge --no-deps "docker-compose=$compose" >&2
	cp debian/usr/sbin/dockerd debian/usr/sbin/docker-proxy bin
	cp debian/usr/bin/tini-static bin/docker-init
	cp conda/bin/docker-compose bin
fi
echo "$dir/bin"
