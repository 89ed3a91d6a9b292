#!/bin/sh
# neighbours.sh unpacks Debian's firewalld, ufw and Docker into a cache, for TestNeighbours. It installs nothing, because these
# packages would start services that change this machine's firewall. test/deps.sh runs it.
set -eu

dir=${XDG_CACHE_HOME:-$HOME/.cache}/mezzo/test/neighbours
[ ! -d "$dir" ] || exit 0

mkdir -p "$(dirname "$dir")"
work=$(mktemp -d "$dir.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
download() { apt-get -o APT::Sandbox::User=root download -qq firewalld python3-firewall python3-nftables ufw docker.io; }
download || { apt-get update -qq && download; }
for package in *.deb; do dpkg-deb -x "$package" root; done
if [ -d root/lib ]; then cp -a root/lib root/usr; fi # the test lays only /usr and /etc over those of the machine
cp root/usr/share/ufw/iptables/*.rules root/usr/share/ufw/ufw.conf root/etc/ufw # as the package's script would
mv -T root "$dir"
