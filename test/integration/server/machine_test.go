package server

import (
	"strings"
	"testing"
)

// TestMachineIsAServer checks that the machine has what the other tests rely on, also after a reboot.
func TestMachineIsAServer(t *testing.T) {
	s := setUp(t)
	s.checkMachine(t)
	const identity = "hostname; cat /etc/machine-id"
	before := s.Sh(t, s.n1, identity)
	s.Reboot(t, s.n1)
	s.await(t, s.n1, "systemctl is-system-running --wait")
	if after := s.Sh(t, s.n1, identity); after != before {
		t.Errorf("the machine was %q, and is %q after a reboot", before, after)
	}
	s.Sh(t, s.n1, "journalctl -q -b -1 -n 1 -u mezzo-agent | grep .")
	s.checkMachine(t)
	s.awaitAgents(t)
}

func (s *site) checkMachine(t *testing.T) {
	t.Helper()
	threads := "2"
	if s.Sh(t, s.n1, "echo $(($(nproc --all) % 4))") != "0" {
		threads = "1"
	}
	for _, c := range []struct{ script, want string }{
		{". /etc/os-release; echo $VERSION_ID", "13"},
		{"systemctl is-active systemd-udevd systemd-logind systemd-networkd systemd-resolved chrony | uniq", "active"},
		{"systemctl is-enabled firewalld ufw docker | uniq", "disabled"},
		{"grep chronyd /sys/kernel/security/apparmor/profiles", "/usr/sbin/chronyd (enforce)"},
		{"ls -d /sys/devices/system/node/node?/cpulist | wc -l", "2"},
		{"echo $(($(nproc --all) - $(nproc)))", "0"},
		{"lscpu -p=core | grep -cx 0", threads},
		{"cat /sys/class/net/eno1/device/../numa_node /sys/class/net/eno2/device/../numa_node", "0 1"},
		{"cat /proc/sys/vm/nr_hugepages", "32"},
		{"swapon --noheadings --show=name", "/swap"},
		{"findmnt -no fstype /var/lib/mezzo -O prjquota,noexec", "xfs"},
		{"lsblk -nsr -o type,tran /dev/vg/data", "lvm raid1 disk nvme disk nvme"},
		{"cat /sys/block/md0/md/degraded", "0"},
		{"ls -d /sys/block/nvme*c*n1 | wc -l", "2"}, // the paths to the multipath disk
		{"ip -j route get 198.51.100.1 | jq -r '.[0] | .dev, .prefsrc'", "eno1 " + s.n1.PublicAddress},
		{"ip -j route get " + s.Host + " | jq -r '.[0] | .dev, .prefsrc'", "eno2 " + s.n1.Address},
		{"ping -q -c1 2001:db8::1 >/dev/null && echo answers", "answers"},
	} {
		out, err := s.Output(t.Context(), s.n1, c.script)
		if got := strings.Join(strings.Fields(out), " "); err != nil || got != c.want {
			t.Errorf("%s printed %q, want %q (error: %v)", c.script, got, c.want, err)
		}
	}
}
