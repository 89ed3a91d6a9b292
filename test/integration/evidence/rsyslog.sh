#!/bin/sh
# rsyslog.sh unpacks Debian's rsyslog into a cache, for TestShipping. It installs nothing, because the package would start a service
# that takes over this machine's logs. test/deps.sh runs it.
set -eu

dir=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/test/rsyslog
[ ! -d "$dir" ] || exit 0

mkdir -p "$(dirname "$dir")"
work=$(mktemp -d "$dir.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
download() { apt-get -o APT::Sandbox::User=root download -qq rsyslog libestr0 libfastjson4; }
download || { apt-get update -qq && download; }
for package in *.deb; do dpkg-deb -x "$package" root; done
mv -T root "$dir"
