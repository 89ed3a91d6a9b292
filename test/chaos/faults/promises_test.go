package faults

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	operator "mezzo/api/mesos/v1/master"
)

// finish ends the workload, and checks that the cluster has kept its promises. All faults must have ended.
func (w *workload) finish() {
	w.stopTrickle()
	now := time.Now()
	w.Until("the counter is read and stored once more", func() bool { return w.storedSince(now) })
	w.Until("all agents are active", func() bool { return w.Active(w.Agents...) })
	check(w.t, w.hold.Close())
	var tasks []*task
	for _, f := range w.frameworks() {
		w.Until("all tasks of "+f.name+" are launched", func() bool { return f.waiting() == 0 })
		tasks = append(tasks, f.launchedBefore(time.Now())...)
	}
	for _, k := range tasks {
		w.Until(k.id()+" ends", k.ended)
	}
	w.checkNothingLeft()
	journal := w.readJournal()
	for _, k := range tasks {
		w.checkHistory(k, journal)
	}
	w.checkSurvivors()
	w.checkVolumes(tasks, journal)
	w.checkQuotas()
	w.Logf("checked %d tasks", len(tasks))
}

// note is a line of the journal: a task has reached "start", "saved" or "end".
type note struct{ what, task string }

// readJournal returns the time of each note. It fails the test if a task ran twice.
func (w *workload) readJournal() map[note]time.Time {
	text, err := os.ReadFile(w.journalPath())
	check(w.t, err)
	journal := map[note]time.Time{}
	for line := range strings.Lines(string(text)) {
		var n note
		var nanos int64
		_, _ = fmt.Sscan(line, &n.what, &n.task, &nanos) // the time is missing if a kill has hit `date` first
		if _, twice := journal[n]; twice {
			w.t.Errorf("%s ran twice", n.task)
		}
		journal[n] = time.Unix(0, nanos)
	}
	return journal
}

// checkHistory compares the statuses of a task with what the task did.
func (w *workload) checkHistory(k *task, journal map[note]time.Time) {
	start, end := journal[note{"start", k.id()}], journal[note{"end", k.id()}]
	if k.reached(v1.TaskState_TASK_FINISHED) && end.IsZero() {
		w.t.Errorf("a finished task did not run to its end: %v", k)
	}
	history := k.history()
	final := slices.IndexFunc(history, func(s *v1.TaskStatus) bool { return isFinal(s.GetState()) })
	if final < 0 {
		return
	}
	if start.After(k.final) || end.After(k.final) {
		w.t.Errorf("a task ran after its final state: %v", k)
	}
	for _, s := range history[final:] {
		// Reconciliation can't know the state of a task that the master has already forgotten.
		if s.GetState() != history[final].GetState() && s.GetReason() != v1.TaskStatus_REASON_RECONCILIATION {
			w.t.Errorf("a task changed after its final state: %v", k)
		}
	}
}

// checkSurvivors checks that the tasks that ran through all faults have finished, and that no output is missing.
func (w *workload) checkSurvivors() {
	w.Until("mezzo run ends", w.attached.Ended)
	if w.endsTasks {
		return
	}
	for _, k := range w.long {
		if !k.reached(v1.TaskState_TASK_FINISHED) {
			w.t.Errorf("a long task did not survive: %v", k)
		}
	}
	got := w.attached.Stdout.String()
	var want strings.Builder
	for i := range strings.Count(got, "\n") - 1 {
		fmt.Fprintln(&want, i+1)
	}
	if code := w.attached.Wait(); code != 0 || got != want.String()+"last\n" {
		w.t.Errorf("mezzo run has exit code %d and prints %q\n%s", code, got, &w.attached.Stderr)
	}
}

// checkVolumes checks that the master knows each volume that was acknowledged or used, and that its data is there.
func (w *workload) checkVolumes(tasks []*task, journal map[note]time.Time) {
	var proofs []string
	for _, a := range w.Agents {
		// Hidden directories hold data that no longer belongs to a volume.
		proofs = append(proofs, strings.Fields(a.Sh("cd "+a.WorkDir()+"; find volumes -name proof -not -path '*/.*' -exec cat {} +"))...)
	}
	var volumes []string
	for _, f := range w.frameworks() {
		f.mu.Lock()
		volumes = append(volumes, f.volumes...)
		f.mu.Unlock()
	}
	for _, k := range tasks {
		if _, saved := journal[note{"saved", k.id()}]; saved {
			volumes = append(volumes, k.volume)
			if !slices.Contains(proofs, k.id()) {
				w.t.Errorf("volume %s has lost its data", k.volume)
			}
		}
	}
	known := map[string]bool{}
	w.Until("the leader lists all agents", func() bool {
		hosts := map[string]bool{}
		for _, a := range w.Get(operator.Call_GET_AGENTS).GetGetAgents().GetAgents() {
			hosts[a.GetAgentInfo().GetHostname()] = true
			for _, r := range a.GetTotalResources() {
				known[r.GetDisk().GetPersistence().GetId()] = true
			}
		}
		return len(hosts) >= len(w.Agents)
	})
	if lost := slices.DeleteFunc(volumes, func(id string) bool { return known[id] }); len(lost) > 0 {
		w.t.Errorf("the master does not know the volumes %v", lost)
	}
}

func (w *workload) checkQuotas() {
	w.mu.Lock()
	lost := slices.Clone(w.quotas)
	w.mu.Unlock()
	for _, q := range w.Get(operator.Call_GET_QUOTA).GetGetQuota().GetStatus().GetConfigs() {
		lost = slices.DeleteFunc(lost, func(role string) bool { return role == q.GetRole() })
	}
	if len(lost) > 0 {
		w.t.Errorf("the quotas of %v are lost", lost)
	}
}

// checkNothingLeft waits until no task, allocation, process, root file system or state of runc is left.
func (w *workload) checkNothingLeft() {
	inherited := w.Client.Run("cat", "/proc/mounts") // the real machine's mounts, with the containers of other tests
	var left []string
	defer func() {
		if len(left) > 0 {
			w.t.Errorf("left behind:\n%s", strings.Join(left, "\n"))
		}
	}()
	w.Until("nothing is left of the tasks", func() bool {
		left = nil
		state := w.Get(operator.Call_GET_STATE).GetGetState()
		for _, k := range slices.Concat(state.GetGetTasks().GetTasks(), state.GetGetTasks().GetUnreachableTasks()) {
			left = append(left, fmt.Sprint(k.GetName(), " is ", k.GetState()))
		}
		for _, a := range state.GetGetAgents().GetAgents() {
			if used := a.GetAllocatedResources(); len(used) > 0 {
				left = append(left, fmt.Sprint(a.GetAgentInfo().GetHostname(), " uses ", used))
			}
		}
		if len(left) > 0 {
			return false
		}
		for _, a := range w.Agents {
			mounts := regexp.MustCompile(`\S+/rootfs `).FindAllString(a.Run("cat", "/proc/mounts"), -1)
			mounts = slices.DeleteFunc(mounts, func(m string) bool { return strings.Contains(inherited, m) })
			found := strings.Join(mounts, "") + a.Processes("shim|runc|flock|logger") + a.Sh("ls -d /run/containerd/runc/*/* || true")
			if found != "" {
				left = append(left, a.Name+": "+found)
			}
		}
		return len(left) == 0
	})
}
