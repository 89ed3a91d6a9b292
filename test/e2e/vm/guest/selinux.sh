#!/bin/sh
# selinux.sh makes the policy enforcing, and labels all files. It must be the last script.
set -eu
sed -i 's/^SELINUX=.*/SELINUX=enforcing/' /etc/selinux/config
# The policy forbids a mount on /etc/machine-id. One machine needs no ID of its own.
sed -i '/mount --bind/d' /usr/local/sbin/identity
setfiles -F -e /proc /etc/selinux/default/contexts/files/file_contexts /
