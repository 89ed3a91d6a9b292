#!/bin/sh
# programs.sh unpacks Debian's Docker and conda-forge's Nomad into a cache, and prints the directory with their programs.
# It installs nothing, because Debian's package would start an engine that changes this machine's firewall.
set -eu

nomad=1.11.3
dir=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/test/peers-$nomad

if [ ! -x "$dir/bin/nomad" ]; then
	command -v micromamba >/dev/null || {
		echo "programs.sh: Nomad comes from conda-forge; install micromamba first" >&2
		exit 1
	}
	rm -rf "$dir"
	mkdir -p "$dir/bin"
	cd "$dir"
	apt-get download -qq docker.io tini >&2
	for package in *.deb; do dpkg-deb -x "$package" debian; done
	micromamba create -qy -p "$dir/conda" -c conda-forge --no-deps "nomad=$nomad" >&2
	mv debian/usr/bin/docker debian/usr/sbin/dockerd debian/usr/sbin/docker-proxy bin
	mv debian/usr/bin/tini-static bin/docker-init
	mv conda/bin/nomad bin
fi
echo "$dir/bin"
