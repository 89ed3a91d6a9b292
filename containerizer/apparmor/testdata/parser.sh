#!/bin/sh
# A stand-in for apparmor_parser. A link to it lies in the directory of a fake kernel.
cd "$(dirname "$0")" || exit
[ ! -e broken ] || { echo "syntax error"; exit 1; }
cat >>loaded
mkdir -p policy/profiles/mezzo-default.$$
echo mezzo-default >policy/profiles/mezzo-default.$$/name
