package install

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// fault is something that the test breaks on purpose.
type fault struct {
	finding     string // the ID under which `mezzo doctor` on h1 must report it
	machine     int    // where the scripts run: 1 for h1, and so on
	cause, undo string // scripts; H3 stands for the address of h3
}

const privateContainerd = `$(pgrep -f '^\S*containerd --config /var/lib/mezzo')`

// faults has groups of independent faults. The test causes a whole group at once, because each report takes a minute in emulation.
var faults = map[string][]fault{
	"machine": {
		{"config.invalid", 1, "echo prot=1 >/etc/mezzo/master.conf.d/99-bad.conf", "rm /etc/mezzo/master.conf.d/99-bad.conf"},
		{"cgroups.off", 1, "echo isolation=none >/etc/mezzo/agent.conf.d/99-bad.conf", "rm /etc/mezzo/agent.conf.d/99-bad.conf"},
		{"runtime.missing", 2, "mv /usr/sbin/runc /usr/sbin/runc.away", "mv /usr/sbin/runc.away /usr/sbin/runc"},
		{"userns.unavailable", 3, "sysctl -w user.max_user_namespaces=0", "sysctl -w user.max_user_namespaces=10000"},
		{"cert.invalid", 2, "cd /var/lib/mezzo/agent/identity; cp node.crt /root; echo junk >node.crt",
			"cp /root/node.crt /var/lib/mezzo/agent/identity"},
		{"disk.inodes", 2, "mount -o remount,nr_inodes=$(($(df --output=iused /run | tail -1) + 3)) /run",
			"mount -o remount,nr_inodes=800000 /run"},
	},
	"blocked": {
		{"containerd.down", 1, "kill -STOP " + privateContainerd, "kill -CONT " + privateContainerd},
		{"port.blocked", 2, "ip rule add to H3 ipproto 6 dport 5050 prohibit pref 100", "ip rule del pref 100"},
		{"tunnel.blocked", 2, "ip rule add to H3 ipproto 17 dport 4789 blackhole pref 101", "ip rule del pref 101"},
	},
	"limits": {
		{"mtu.tunnel", 2, "ip link set eth0 mtu 1300", "ip link set eth0 mtu 1500"},
		{"disk.full", 2, "fallocate -l $(($(df -B1 --output=avail /var/lib/mezzo | tail -1) - 20000000)) /var/lib/fill", "rm /var/lib/fill"},
		{"clock.skew", 3, "date -s '+2 min'", "date -s '-2 min'"},
	},
	"stopped": {
		{"replica.down", 3, "systemctl stop mezzo-master", "systemctl start mezzo-master"},
		{"agent.absent", 3, "systemctl stop mezzo-agent", "systemctl start mezzo-agent"},
	},
}

// doctor breaks one group of things after the other. `mezzo doctor` must report each fault, and none before or after.
func (s *site) doctor(t *testing.T) {
	if len(s.Nodes) < 3 {
		t.Skip("needs three machines")
	}
	all := slices.Concat(slices.Collect(maps.Values(faults))...)
	s.awaitFindings(t, all, false)
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		t.Run(name, func(t *testing.T) {
			defer s.awaitFindings(t, all, false)
			for _, f := range faults[name] {
				n := s.Nodes[f.machine-1]
				s.Sh(t, n, strings.ReplaceAll(f.cause, "H3", s.Nodes[2].Address))
				defer s.Sh(t, n, f.undo)
			}
			s.awaitFindings(t, faults[name], true)
		})
	}
	s.awaitMasters(t)
	s.awaitAgents(t)
}

// finding is an entry in the report of `mezzo doctor`.
type finding struct{ ID, Machine, Detail, Consequence, Fix string }

// awaitFindings waits until `mezzo doctor` reports all of the faults, or none of them.
func (s *site) awaitFindings(t *testing.T, group []fault, present bool) {
	t.Helper()
	s.Until(t, fmt.Sprintf("the findings are present: %t", present), func() error {
		out, code, err := s.Try(t.Context(), s.h1, strings.TrimSpace(s.page["doctor"])+" -o json")
		if err != nil {
			return err
		}
		var report struct{ Findings []finding }
		if err := json.NewDecoder(strings.NewReader(out)).Decode(&report); err != nil { // ignores stderr, which follows
			return fmt.Errorf("%w in:\n%s", err, out)
		}
		var found []finding
		for _, f := range group {
			i := slices.IndexFunc(report.Findings, func(x finding) bool { return x.ID == f.finding })
			if i >= 0 != present {
				t.Logf("still waiting for %s; the findings are %.100v", f.finding, report.Findings)
				return fmt.Errorf("%s: the findings are %+v", f.finding, report.Findings)
			}
			if present {
				found = append(found, report.Findings[i])
			}
		}
		for _, f := range found {
			t.Logf("%+v", f)
			if code == 0 || f.Consequence == "" || f.Fix == "" {
				t.Errorf("%s: the exit code is %d; want another than 0, and a consequence and a fix", f.ID, code)
			}
		}
		return nil
	})
}
