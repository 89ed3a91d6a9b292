package e2e

import (
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// TestExclusiveCore checks that a running task and the agent leave the core that another task gets, and return afterwards.
// test/integration/server has a machine with NUMA and SMT.
func TestExclusiveCore(t *testing.T) {
	s := setup(t)
	if s.sh(t, "cd /sys/devices/system/cpu; cat online cpu1/topology/thread_siblings_list | xargs") != "0-1 1" {
		t.Skip("it needs two cores with one thread each")
	}
	neighbour := s.startTask(t, "beside-a-core", []string{"--cpus=0.5", "--mem=32", "--kill-grace=1ms"}, "sleep", "3600")
	agent := "^" + installDir + "/mezzo local .*--work_dir=" + s.work + " "
	pids := strings.Fields(s.sh(t, "cat "+s.cgroup(t, neighbour)+"/ctr/cgroup.procs; pgrep -f '"+agent+"'"))
	others := "for pid in " + strings.Join(pids, " ") + "; do grep Cpus_allowed_list /proc/$pid/status; done | cut -f2 | sort -u"

	holder := s.startTask(t, "has-a-core", []string{"--cores=1", "--mem=32", "--kill-grace=1ms"},
		"sh", "-c", "grep Cpus_allowed_list /proc/self/status | cut -f2; exec sleep 3600")
	if got := s.sh(t, others); got != "0" {
		t.Errorf("the neighbour and the agent may use the CPUs %q, want 0", got)
	}
	stdout, own := s.sandbox(t, holder)+"/stdout", ""
	testenv.Until(t, "the task has printed its CPUs", func() bool {
		own = s.sh(t, "cat "+stdout)
		return own != ""
	})
	if own != "1" {
		t.Errorf("the task may use the CPUs %q, want 1", own)
	}
	s.kill(t, holder)
	testenv.Until(t, "the neighbour and the agent may use both CPUs", func() bool { return s.sh(t, "sleep 0.5; "+others) == "0-1" })
}
