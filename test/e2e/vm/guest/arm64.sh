#!/bin/sh
# arm64.sh adapts the image to the names of the serial ports on QEMU's board for arm64.
set -eu
sed -i s/ttyS1/ttyAMA1/g /usr/local/sbin/serial-agent
ln -sf /dev/null /etc/systemd/system/serial-getty@ttyAMA0.service
