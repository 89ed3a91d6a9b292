package server

import (
	"fmt"
	"strings"
	"testing"
)

// cpusOfAll prints the CPUs that the threads of each daemon, and of each task that sleeps, may use.
// The package has a private containerd, which is in the slice too.
const cpusOfAll = `cpus() { for pid; do cat /proc/$pid/task/*/status; done 2>/dev/null |
	sed -n 's/^Cpus_allowed_list:\t//p' | sort -u | xargs; }
echo daemons $(cpus $(cat /sys/fs/cgroup/mezzo.slice/*/cgroup.procs))
for n in 701 702 703 704 705; do pid=$(pgrep -xf "sleep $n") && echo $n $(cpus $pid); done; true`

// TestExclusiveCores checks which CPUs tasks and daemons may use. The machine's cores are 0-1 and 2-3 on one NUMA node, and 4-5 and 6-7
// on the other. Each task is known by how long it sleeps.
func TestExclusiveCores(t *testing.T) {
	s := setUp(t)
	if s.Sh(t, s.n1, "nproc") != "8" || len(s.Nodes) > 1 {
		t.Skip("it needs one machine with 8 CPUs")
	}
	want := func(when, want string) {
		t.Helper()
		s.Until(t, when, func() error { // A sidecar that has just started is moved a moment later.
			out, err := s.Output(t.Context(), s.n1, cpusOfAll)
			if got := strings.ReplaceAll(out, "\n", "; "); err == nil && got != want {
				units, _ := s.Output(t.Context(), s.n1, "grep . /sys/fs/cgroup/*.slice/*/cpuset.cpus")
				err = fmt.Errorf("got %q, want %q; the units have:\n%s", got, want, units)
			}
			return err
		})
	}
	sleeps := func(n string) { s.await(t, s.n1, "pgrep -xf 'sleep "+n+"'") }
	s.up(t, "neighbours", `services:
  plain: {image: `+busybox+`, command: sleep 701, init: true}
  named: {image: `+busybox+`, command: sleep 702, init: true, cpuset: "3-4"}
`)
	s.up(t, "cores", `services:
  db: {image: `+busybox+`, command: sleep 703, init: true, x-mezzo: {cores: 2}}
`)
	sleeps("703")
	want("beside a service", "daemons 0-3; 701 0-3; 702 3; 703 4-7")

	s.Sh(t, s.n1, "systemctl kill --signal=KILL --kill-whom=main mezzo-agent; systemctl daemon-reload; systemctl restart mezzo-master")
	s.awaitAgents(t)
	s.undo(t, s.n1, "mezzo kill solver waiter || true")
	s.Sh(t, s.n1, "mezzo run -d --name solver --cores 1 --mem 32 "+busybox+" taskset ff sleep 704")
	sleeps("704")
	s.Sh(t, s.n1, "taskset -p ff $(pgrep -xf 'sleep 701')")
	want("after restarts", "daemons 0-1; 701 0-1; 702 0-1; 703 4-7; 704 2-3")
	s.await(t, s.n1, "mezzo describe solver | grep 'Exclusive CPUs.* 2-3' && mezzo agents | grep ' 3/3 '")

	s.Sh(t, s.n1, "mezzo run -d --name waiter --cores 1 --mem 32 "+busybox+" sleep 705")
	s.await(t, s.n1, "mezzo describe waiter | grep 'no agent has .* free'")
	s.Sh(t, s.n1, "mezzo down -p cores")
	sleeps("705")
	want("after the service", "daemons 0-1,4-5; 701 0-1,4-5; 702 4; 704 2-3; 705 6-7") // the agent spares the CPU that 702 names

	s.Sh(t, s.n1, "mezzo kill solver waiter")
	s.await(t, s.n1, "test -z \"$(find /run/mezzo/cores -type f)\"")
	want("at the end", "daemons 0-7; 701 0-7; 702 3-4")
}

// TestCoresNearDevice gives a task a disk on the second NUMA node. Without it, the task would get the last core of the first one.
func TestCoresNearDevice(t *testing.T) {
	s := setUp(t)
	if s.Sh(t, s.n1, "nproc") != "8" || len(s.Nodes) > 1 {
		t.Skip("it needs one machine with 8 CPUs")
	}
	s.undo(t, s.n1, "rm /etc/cdi/near.json && systemctl restart mezzo-agent")
	s.Sh(t, s.n1, `mkdir -p /etc/cdi && disk=$(realpath /dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_raid1) && echo '{"cdiVersion": "0.7.0",
		"kind": "example.com/disk", "devices": [{"name": "a", "containerEdits": {"deviceNodes": [{"path": "'$disk'"}]}}]}' >/etc/cdi/near.json
		systemctl restart mezzo-agent`)
	out := s.Sh(t, s.n1, "mezzo run --quiet --cores 1 --device example.com/disk "+busybox+" grep Cpus_allowed_list /proc/self/status")
	if !strings.Contains(out, "Cpus_allowed_list:\t4-5") {
		t.Errorf("the task printed %q, want the CPUs 4-5", out)
	}
}
