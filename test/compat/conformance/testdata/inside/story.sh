chmod -R u=rwX,go=rX .
mkdir -p /run/conformance/of-the-machine
up
for service in plain rich keys mounts host privileged; do report $service; done
for service in rich keys; do inside $service 'probe exec' | sed "s/^/exec in $service, /"; done

ask "keys, host name" inside keys 'hostname'
ask "keys, full host name" inside keys 'hostname -f'
ask "keys, extra hosts" inside keys 'grep extra /etc/hosts | tr "\t" " " | sort'
ask "keys, open files and core size" inside keys 'ulimit -Sn; ulimit -Hn; ulimit -Sc; ulimit -Hc'
ask "keys, sysctls" inside keys 'sysctl -n net.core.somaxconn kernel.shmmni'
ask "mounts, finds another service despite dns" inside mounts 'ping -c1 plain 2>&1 | grep -c "bad address"'
ask "mounts, can add an address" inside mounts 'ip address add 192.0.2.9/32 dev lo && echo yes'
inside mounts 'echo >/data/written'
ask "mounts, what it writes to ./data arrives there" ls data
ask "host, fills a volume that another service has created" inside host 'ls /seeded'
ask "host, host name" inside host 'hostname'
ask "host, has the machine's address" inside host "ip -o address | grep -c ' $HOST/'"
ask "privileged, addresses" inside privileged 'ip -o -4 address | awk "{ print \$4 }"'
ask "privileged, can mount" inside privileged 'mount -t tmpfs x /home && echo yes'
ask "privileged, device" inside privileged 'stat -c %t:%T /dev/renamed'
