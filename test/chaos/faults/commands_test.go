package faults

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"mezzo/test/harness/netns"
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
		for _, args := range [][]string{
			{"ps", list}, {"agents", list}, {"run", list, "--host-files", "--", "true"},
			{"top", list}, {"logs", list, "attached"}, {"exec", list, "attached", "true"}, {"admin", "authority", list},
		} {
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

// runLosesLaunch kills the leader before a launch reaches the agent. The next leader repeats it.
func runLosesLaunch(w *workload) {
	m := w.Leader()
	var run *netns.Process
	for attempt := 1; ; attempt++ { // On a slow machine, the agents may be suspect before the job gets an offer.
		name, before := fmt.Sprint("lost", attempt), len(m.Log())
		sent := func() bool { return strings.Contains(m.Log(), "task_id="+name+"-") }
		w.Cut(w.Masters, w.Agents)
		run = w.spawnRun(name, "echo hello")
		w.Until("the leader has sent the launch, or has given up on the agents", func() bool {
			return sent() || strings.Count(m.Log()[before:], "agent is suspect") >= len(w.Agents)
		})
		if sent() {
			break
		}
		w.Heal()
		w.wantHello(run)
		w.Until("the agents are back", func() bool { return w.Active(w.Agents...) })
	}
	m.PowerOff()
	lasts(15 * time.Second)
	w.Heal()
	w.wantHello(run)
	m.Boot()
	m.Start()
}

// runDiesWithLeader checks that the next leader kills the task of a `mezzo run` that never returns.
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

// commandsLoseLeader cuts the leader's power under `mezzo logs -f`, `exec` and `drain`, and just
// before a command that names an agent.
func commandsLoseLeader(w *workload) {
	w.endsTasks = true
	w.stopTrickle()
	w.Mezzo("run", "-d", "--wait=1h", "--name=slow", "--host-files", "--", "sh", "-c", "trap '' TERM; echo hello; sleep 1000")
	logs := w.SpawnMezzo("logs", "--follow", "slow")
	exec := w.SpawnMezzo("exec", "slow", "--", "sh", "-c", "echo hello; until [ -e "+w.Dir+"/go ]; do sleep 0.1; done")
	w.Until("logs and exec print", func() bool { return logs.Output() != "" && exec.Output() != "" })
	m := w.Leader()
	m.PowerOff()
	w.Client.Sh("touch " + w.Dir + "/go")
	w.wantHello(exec)
	m.Boot()
	m.Start()
	w.awaitReplicas()
	w.Until("all agents are active", func() bool { return w.Active(w.Agents...) })

	a := w.Agents[slices.IndexFunc(w.Agents, func(a *netns.Host) bool { return a.Processes("^sleep 1000") != "" })]
	m = w.Leader()
	drain := w.SpawnMezzo("drain", a.Name, "--job-deadline=0")
	w.Until("the drain has begun", func() bool { return a.Processes("flock -s ") == "" })
	m.PowerOff()
	w.Mezzo("agents", "reactivate", netns.Without(w.Agents, a)[0].Name) // it has not reregistered yet
	if drain.Wait() != 0 {
		w.t.Fatalf("mezzo drain has failed:\n%s", drain.Output())
	}
	w.wantHello(logs)
	w.Mezzo("agents", "reactivate", a.Name)
	m.Boot()
	m.Start()
}

// runLosesAgent gives the only agent a new address just before a task ends, and then cuts its power.
func runLosesAgent(w *workload) {
	w.endsTasks = true
	a := w.Agents[0]
	run := w.spawnRun("moved", "printf hel; until [ -e "+w.Dir+"/go ]; do sleep 0.1; done; echo lo")
	w.Until("mezzo run prints", func() bool { return run.Stdout.String() != "" })
	a.ChangeAddress()
	a.Kill()
	w.Client.Sh("touch " + w.Dir + "/go")
	a.Start()
	w.wantHello(run)

	a.PowerOff()
	w.Until("mezzo run names the silent agent", func() bool { return strings.Contains(w.attached.Stderr.String(), a.IP) })
	a.Boot()
	a.Start()
	if code := w.attached.Wait(); code != 125 {
		w.t.Errorf("mezzo run has exit code %d and prints:\n%s", code, w.attached.Output())
	}
}
