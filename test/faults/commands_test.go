package faults

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	"mezzo/test/netns"
)

// wantHello checks that a `mezzo run` of "echo hello" succeeds.
func (w *workload) wantHello(run *netns.Process) {
	w.t.Helper()
	if code := run.Wait(); code != 0 || run.Stdout.String() != "hello\n" {
		w.t.Fatalf("mezzo run has exit code %d and prints:\n%s", code, run.Output())
	}
}

// firstMasterIsSilent measures commands whose --master begins with a follower that does not answer.
func firstMasterIsSilent(w *workload) {
	m := netns.Without(w.Masters, w.Leader())[0]
	list := "--master=" + m.IP + ":5050"
	for _, other := range netns.Without(w.Masters, m) {
		list += "," + other.IP + ":5050"
	}
	measure := func(condition string) {
		line := fmt.Sprintf("RECOVERY %-48s", "the first master in the list "+condition)
		for _, args := range [][]string{{"ps", list}, {"agents", list}, {"run", list, "--host-files", "--", "true"}} {
			began := time.Now()
			w.Mezzo(args...)
			line += fmt.Sprintf("  %s %.2f s", args[0], time.Since(began).Seconds())
		}
		w.Logf("%s", line)
	}
	measure("is well")
	m.Freeze()
	measure("is frozen")
	m.PowerOff()
	measure("has no power")
	m.Boot()
	m.Start()
}

// runsMeetPauses pauses the leader beyond its lease while several runs are at different points of their launch.
func runsMeetPauses(w *workload) {
	for round := range 5 {
		m := w.Leader()
		var runs []*netns.Process
		for i := range 8 {
			runs = append(runs, w.spawnRun(fmt.Sprintf("run-%d-%d", round, i), "echo hello"))
			lasts(30 * time.Millisecond)
		}
		m.Freeze()
		lasts(1500 * time.Millisecond)
		m.Thaw()
		for _, run := range runs {
			w.wantHello(run)
		}
	}
}

// runLosesLaunch kills the leader before a launch reaches the agent. `mezzo run` finds the next
// leader before the agents do.
func runLosesLaunch(w *workload) {
	m := w.Leader()
	w.Cut(w.Masters, w.Agents)
	run := w.spawnRun("lost", "echo hello")
	w.Until("the leader has sent the launch", func() bool { return strings.Contains(m.Log(), "task_id=lost") })
	m.PowerOff()
	lasts(15 * time.Second)
	w.Heal()
	w.wantHello(run)
	m.Boot()
	m.Start()
}

// runDiesWithLeader checks that the next leader removes the framework of a `mezzo run` that never returns.
func runDiesWithLeader(w *workload) {
	w.endsTasks = true
	m := w.Leader()
	m.Freeze()
	w.attached.Signal(syscall.SIGKILL)
	m.Kill()
	m.Start()
	for _, a := range w.Agents {
		w.Until("the task of mezzo run is killed", func() bool { return a.Processes("echo last") == "" })
	}
}
