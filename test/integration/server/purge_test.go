package server

import (
	"slices"
	"strings"
	"testing"
)

// hostState prints what mezzo may change on a machine, apart from its data. Each line begins with its subject. It leaves out
// counters, and the settings that appear with a module of the kernel.
const hostState = `show() { subject=$1; shift; { "$@" 2>/dev/null || true; } | sed "s|^|$subject: |"; }
	show link bash -c "ip -br link | cut -d' ' -f1"
	show route ip -4 route show table all
	show rule ip rule
	show queue bash -c "tc qdisc | sed 's/refcnt [0-9]*//'"
	show nft nft -s list ruleset
	show sysctl bash -c "sysctl -a | grep -vE '^(fs.(dentry|file-nr|inode|quota|aio-nr)|kernel.(random|ns_last_pid|pty.nr|perf_event_max))' |
		grep -v '^net.*\(netfilter\|nf_conntrack\|ipv4.tcp_fastopen_key\)'"
	show disk bash -c "grep -H . /sys/block/*/queue/scheduler; grep enable=1 /sys/fs/cgroup/io.cost.qos"
	show cgroup bash -c "cd /sys/fs/cgroup; find . -name 'mezzo*'
		grep -H '^[1-9]' {init.scope,system.slice}/memory.{min,low}; grep -H . {init.scope,system.slice}/cpuset.cpus"
	show unit systemctl list-units --all --plain --no-legend 'mezzo*'
	show file find /run /etc /usr/lib/mezzo* /usr/bin/mezzo -xdev -ipath '*mezzo*' -not -path '/etc/mezzo*'
	show file find /run/systemd/system.control /run/containerd /etc/mezzo -type f -not -name 10-slow.conf
	show mount findmnt -rno TARGET
	show profile grep -i mezzo /sys/kernel/security/apparmor/profiles
	show process bash -c "ps -eo args | grep -E '[m]ezzo|[c]ontainerd|[h]ttpd' | grep -v xfs"`

// TestPurge checks that a machine is after a purge as it was before the installation, except for the data. A removal in between
// must not end a task.
func TestPurge(t *testing.T) {
	s := setUp(t)
	if len(s.Nodes) > 1 {
		t.Skip("it needs a cluster of one machine")
	}
	s.Write(t, s.n1, "/root/host-state", hostState)
	state := func() []string {
		return strings.Split(s.await(t, s.n1, "systemctl is-system-running --wait >/dev/null || true; bash /root/host-state"), "\n")
	}
	isSetUp = false
	s.Sh(t, s.n1, "dpkg --purge mezzo")
	s.Reboot(t, s.n1) // so that the first state does not depend on the purge
	before := state()

	s = setUp(t)
	s.up(t, "purge", `services:
  db:
    image: `+busybox+`
    command: sh -c 'trap "echo clean >>/data/index.html; exit" INT; echo started >>/data/index.html; httpd -h /data; sleep 9999 & wait'
    stop_signal: SIGINT
    ports: ["8090:80"]
    volumes: [data:/data]
volumes:
  data:
`)
	page := "curl -fsS -m 20 http://" + s.n1.Address + ":8090 | xargs"
	s.await(t, s.n1, page+" | grep -x started")
	s.Sh(t, s.n1, "dpkg --remove mezzo; "+page+" | grep -x started")
	isSetUp = false
	s = setUp(t)
	s.await(t, s.n1, "mezzo exec purge/db true; "+page+" | grep -x started")

	isSetUp = false
	s.Sh(t, s.n1, "dpkg --purge mezzo")
	after := state()
	for _, line := range slices.Concat(before, after) {
		if had, has := slices.Contains(before, line), slices.Contains(after, line); had != has {
			t.Errorf("before the installation %t, after the purge %t: %s", had, has, line)
		}
	}

	s = setUp(t)
	s.await(t, s.n1, page+" | grep -x 'started clean started'")
}
