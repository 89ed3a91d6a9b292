package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// The tests in this file put a hog beside a task that stays within its reservation, and check what happens to both. The agent
// offers half of the node's 2 GiB, and lets all tasks together use three quarters.

// obedient is a script that runs the commands that a test puts into its sandbox, and answers with the file "done". It has:
//
//	hold MIB        starts a process that keeps that much memory
//	scan FILE MIB   reads a file of holes, which fills the page cache without waiting for a disk
const obedient = `trap exit TERM; cd $MESOS_SANDBOX
hold() { rm -f held; dd if=/dev/zero bs=$1M count=1 2>/dev/null | { dd bs=1 count=1 of=held 2>/dev/null; exec sleep 3600; } &
	until [ -s held ]; do sleep 0.1; done; }
scan() { dd if=/dev/zero of=$1 bs=1M seek=$2 count=0 2>/dev/null; dd if=$1 of=/dev/null bs=1M 2>/dev/null; }
while :; do if [ -e order ]; then mv order doing; . ./doing; touch done; fi; sleep 0.5; done`

// neighbour is a task that runs obedient.
type neighbour struct {
	*suite
	t               *testing.T
	name            string
	sandbox, cgroup string
}

// startNeighbour starts a task that reserves this many MiB, and may use nearly all that the agent has.
func (s *suite) startNeighbour(t *testing.T, name string, reservedMiB int) neighbour {
	t.Helper()
	task := s.startTask(t, name, []string{"--cpus=0.9", fmt.Sprint("--mem=", reservedMiB), "--mem-limit=1900"}, "sh", "-c", obedient)
	return neighbour{suite: s, t: t, name: name, sandbox: s.sandbox(t, task), cgroup: s.cgroup(t, task)}
}

// begin lets the task run commands.
func (n neighbour) begin(commands string) {
	n.t.Helper()
	n.sh(n.t, "cd "+n.sandbox+"; rm -f done; echo '"+commands+"' >new; mv new order")
}

// do lets the task run commands, and fails the test if the task dies before they end.
func (n neighbour) do(commands string) {
	n.t.Helper()
	n.begin(commands)
	if n.sh(n.t, "cd "+n.sandbox+"; until [ -e done ]; do "+n.isAlive()+" || { echo dead; break; }; sleep 0.5; done") != "" {
		n.t.Fatalf("%s died in %q:\n%s", n.name, commands, n.sh(n.t, "dmesg | tail -n 20"))
	}
}

// isAlive returns a command that succeeds while the task has processes.
func (n neighbour) isAlive() string { return "grep -qs . " + n.cgroup + "/ctr/cgroup.procs" }

// outlives lets the hog run commands while the agent is down, and fails the test if the kernel kills n instead of the hog.
func (n neighbour) outlives(hog neighbour, commands string) {
	n.t.Helper()
	n.killHard(n.t)
	hog.begin(commands)
	n.sh(n.t, "while "+hog.isAlive()+" && "+n.isAlive()+"; do sleep 0.5; done")
	ctx, cancel := context.WithTimeout(n.t.Context(), n.ScaleTimeout(time.Minute))
	defer cancel()
	if err := n.start(ctx, installDir); err != nil {
		n.t.Fatal(err)
	}
	n.do("true")
}

// changeMachine runs a script that changes what the agent reads only at its start, and restarts the agent. When the test ends,
// it does the same with the script undo.
func (s *suite) changeMachine(t *testing.T, script, undo string) {
	t.Helper()
	s.sh(t, script)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), s.ScaleTimeout(time.Minute))
		defer cancel()
		if _, err := s.node.Output(ctx, "sh", "-c", undo); err != nil || s.stop(ctx) != nil || s.start(ctx, installDir) != nil {
			t.Error("can't restore the machine", err)
		}
	})
	s.restartHard(t)
}

// TestMemoryHog checks that a neighbour's page cache does not push out that of a database, and that the agent evicts the
// neighbour when the database needs its reservation.
func TestMemoryHog(t *testing.T) {
	testenv.Story(t)
	s := setup(t)
	db, hog := s.startNeighbour(t, "cached-db", 700), s.startNeighbour(t, "cache-hog", 32)
	db.do("scan table 100")
	hog.do("hold 400; hold 400; hold 350; scan big 1000")
	db.do("scan table 100")
	if n := stat(t, s.sh(t, "cat "+db.cgroup+"/memory.stat"), "workingset_refault_file"); n*4096 > 10<<20 {
		t.Errorf("the database had to read %d MiB of its table again", n*4096>>20)
	}

	// The kernel never kills for page cache, so only the agent can give the database its room. A single scan would be cold.
	db.begin("until [ -e enough ]; do scan index 300; done")
	status := s.finalStatus(t, hog.name)
	s.sh(t, "cd "+db.sandbox+"; touch enough; until [ -e done ]; do sleep 0.5; done")
	if m := status.GetMessage(); status.GetState() != v1.TaskState_TASK_FAILED || !strings.Contains(m, "Evicted") ||
		!strings.Contains(m, "used 1.1GiB") || !strings.Contains(m, "reserved only 32MiB") {
		t.Errorf("the hog ended with %v, want an eviction that says what it exceeded", status)
	}
	db.do("true")
}

// TestMemoryHogWithoutAgent checks that the kernel kills a borrower with small processes instead of the largest process, a
// database's, while the agent is down.
func TestMemoryHogWithoutAgent(t *testing.T) {
	s := setup(t)
	db, hog := s.startNeighbour(t, "large-db", 700), s.startNeighbour(t, "growing-hog", 32)
	db.do("hold 600")
	db.outlives(hog, "while :; do hold 100; done")
	if m := s.finalStatus(t, hog.name).GetMessage(); !strings.Contains(m, "ran out of memory") || !strings.Contains(m, "reserved 32 MiB") {
		t.Errorf("the hog ended with %q, want the kernel's kill and the reservation", m)
	}
}

// TestMemoryHogWithSwap checks that the kernel kills a borrower with a large reservation, and not a small task within its own,
// on a machine with swap. The kernel adds the swap to the scale of OOM scores, although no task may use it.
func TestMemoryHogWithSwap(t *testing.T) {
	testenv.Long(t)
	s := setup(t)
	s.changeMachine(t, "modprobe zram && echo 4G >/sys/block/zram0/disksize && mkswap /dev/zram0 && swapon /dev/zram0",
		"swapoff /dev/zram0 && echo 1 >/sys/block/zram0/reset")
	db, hog := s.startNeighbour(t, "small-db", 64), s.startNeighbour(t, "large-hog", 800)
	db.do("hold 32")
	db.outlives(hog, "hold 1700")
}

// TestCPUHog checks that two tasks share a busy CPU by their reservations, and not by their numbers of processes.
func TestCPUHog(t *testing.T) {
	s := setup(t)
	spin := func(name, cpus, processes string) string {
		return s.cgroup(t, s.startTask(t, name, []string{"--cpus=" + cpus, "--cpu-limit=2", "--mem=32", "--cpuset-cpus=0", "--kill-grace=1ms"},
			"sh", "-c", "for i in $(seq "+processes+"); do while :; do :; done & done; wait"))
	}
	hog, db := spin("cpu-hog", "0.1", "8"), spin("busy-db", "0.9", "1")
	seconds := func(cgroup string) float64 {
		return float64(stat(t, s.sh(t, "cat "+cgroup+"/cpu.stat"), "usage_usec")) / 1e6
	}
	dbBefore, hogBefore := seconds(db), seconds(hog)
	var dbUsed, hogUsed float64
	testenv.Until(t, "both tasks together have used 3 s", func() bool {
		s.sh(t, "sleep 1")
		hogUsed, dbUsed = seconds(hog)-hogBefore, seconds(db)-dbBefore
		return dbUsed+hogUsed > 3
	})
	if dbUsed < 3*hogUsed {
		t.Errorf("the database got %.1f s and the hog %.1f s, want about 9 to 1", dbUsed, hogUsed)
	}
}

// TestForkHog checks that the agent evicts a task that stays within its own limit on processes, before it has taken all that the
// kernel allows.
func TestForkHog(t *testing.T) {
	testenv.Long(t)
	s := setup(t)
	const file = "/proc/sys/kernel/threads-max"
	s.changeMachine(t, "echo 1200 >"+file, "echo "+s.sh(t, "cat "+file)+" >"+file)
	db, hog := s.startNeighbour(t, "forking-db", 700), s.startNeighbour(t, "fork-hog", 200)
	hog.begin("for i in $(seq 850); do sleep 3600 & done")
	if m := s.finalStatus(t, hog.name).GetMessage(); !strings.Contains(m, "short of processes") {
		t.Errorf("the hog ended with %q, want an eviction for processes", m)
	}
	db.do("for i in $(seq 100); do sleep 3600 & done")
}

// TestCPUSettings checks that the runtime creates a container without its CPU limit, that a task may burst after a pause, and that
// it runs only on the CPUs that it names.
func TestCPUSettings(t *testing.T) {
	s := setup(t)
	task := s.startTask(t, "bursts", []string{"--cpus=0.02", "--mem=32", "--cpuset-cpus=0"},
		"sh", "-c", "grep Cpus_allowed_list /proc/self/status; sleep 1; while :; do :; done")
	cgroup, sandbox := s.cgroup(t, task), s.sandbox(t, task)
	var counters, cpus string
	testenv.Until(t, "the task has printed its CPUs, and has had a burst", func() bool {
		counters, cpus = s.sh(t, "cat "+cgroup+"/cpu.stat"), s.sh(t, "sleep 0.5; cat "+sandbox+"/stdout")
		return cpus != "" && stat(t, counters, "nr_bursts") > 0
	})
	if cpus != "Cpus_allowed_list:\t0" {
		t.Errorf("the task printed %q, want only CPU 0", cpus)
	}
	const quotaMicros = 2000
	if stat(t, counters, "usage_usec") <= quotaMicros*stat(t, counters, "nr_periods") {
		t.Errorf("all CPU time, also the runtime's, was under the limit:\n%s", counters)
	}
	r := s.mezzo(t, "run", "--image="+plainImage, "--cpus=1", "--mem=32", "--cpuset-cpus=0,999", "--", "true")
	if r.code == 0 || !strings.Contains(r.stderr, "this agent has only the CPUs") {
		t.Errorf("with a CPU that does not exist: code %d, %q", r.code, r.stderr)
	}
}
