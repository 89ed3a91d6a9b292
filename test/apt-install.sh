#!/bin/sh
# apt-install.sh PACKAGE… installs the Debian packages that are missing, with sudo unless it runs as root.
# It prints apt's output only if the installation fails.
set -eu

missing=""
for p; do
	dpkg-query -W -f='${Status}' "$p" 2>/dev/null | grep -q 'ok installed' || missing="$missing $p"
done
[ -n "$missing" ] || exit 0

sudo=""
[ "$(id -u)" = 0 ] || sudo=sudo
echo "installing$missing" >&2
# Wait for the dpkg lock in case another program is installing packages.
apt="$sudo env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=600"
log=$(mktemp)
trap 'rm -f "$log"' EXIT
# shellcheck disable=SC2086 # a list of words
{ $apt update && $apt install -y --no-install-recommends $missing; } >"$log" 2>&1 || {
	tail -n 30 "$log" >&2
	exit 1
}
