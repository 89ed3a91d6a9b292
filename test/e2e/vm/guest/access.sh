#!/bin/sh
# access.sh opens the two ways into a machine: SSH for root, and the agent on the second serial port.
set -eu
here=$(dirname "$0")

install -d -m700 /root/.ssh
install -m600 "$here/../key.pub" /root/.ssh/authorized_keys
# All nodes of a template share this host key: they are test machines on a private network.
rm -f /etc/ssh/ssh_host_*
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
cat >/etc/ssh/sshd_config.d/image.conf <<'EOF'
GSSAPIAuthentication no
PrintMotd no
EOF

install -m755 "$here/serial-agent.sh" /usr/local/sbin/serial-agent
cat >/etc/systemd/system/serial-agent.service <<'EOF'
[Unit]
Description=commands from the second serial port
DefaultDependencies=no
After=containerd.service ssh.service
[Service]
ExecStart=/usr/local/sbin/serial-agent
Restart=always
[Install]
WantedBy=multi-user.target
EOF
systemctl -q enable serial-agent containerd ssh
