#!/bin/sh
# unpacked.sh does the few things that the scripts of the packages would have done, and that the tests need.
set -eu
cp /usr/share/base-passwd/passwd.master /etc/passwd
cp /usr/share/base-passwd/group.master /etc/group
cp /usr/share/libc-bin/nsswitch.conf /etc/
cp /usr/share/openssh/sshd_config /etc/ssh/
ldconfig
systemd-sysusers
mkdir -p /usr/local/sbin /etc/ssh/sshd_config.d
rm -r /var/run
ln -s /run /var/run
