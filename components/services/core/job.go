package core

import (
	"fmt"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

const (
	// lateTime is how late a scheduled run may start before it counts as missed.
	lateTime = time.Minute
	// lostTime is how long a run waits for a task whose agent is out of reach before it counts the task as failed.
	lostTime = 10 * time.Minute
	// maxActiveRuns limits the runs of one job that overlap.
	maxActiveRuns = 20
	// keptAttempts is how many ended tasks a run remembers.
	keptAttempts = 20
)

// jobRecord is the stored state of a job.
type jobRecord struct {
	LastRun uint64 `json:"last_run,omitempty"`
	// Template is that of the latest run. A job without a schedule runs when the current version has another one.
	Template string `json:"template,omitempty"`
	// Scheduled is the latest time of the schedule that has been handled. It never goes back, even if the clock does.
	Scheduled time.Time `json:"scheduled,omitzero"`
}

// run is one execution of a job. It is stored as JSON.
type run struct {
	Number    uint64      `json:"number"`
	Version   uint64      `json:"version"`
	Outcome   api.Outcome `json:"outcome"`
	Message   string      `json:"message,omitempty"`
	Scheduled time.Time   `json:"scheduled,omitzero"`
	Started   time.Time   `json:"started"`
	Ended     time.Time   `json:"ended,omitzero"`
	// Begun counts the completions that have got a slot. A global job gives each agent its slot at once.
	Begun     int       `json:"begun,omitempty"`
	Succeeded int       `json:"succeeded,omitempty"`
	Failed    int       `json:"failed,omitempty"`
	Attempts  []attempt `json:"attempts,omitempty"` // the latest tasks that ended
	// After a restore, StandsFor is the number that the lost masters gave an adopted run, and Unseen is set if the backup lacks
	// the end of a task.
	StandsFor uint64 `json:"stands_for,omitempty"`
	Unseen    bool   `json:"unseen,omitempty"`
}

// attempt is an ended task of a run.
type attempt struct {
	Slot int `json:"slot"`
	taskRecord
}

func (r *run) active() bool { return r.Outcome == api.InProgress }

func scheduleOf(v *version) string {
	if v.schedule == nil {
		return ""
	}
	return v.spec.Job.Schedule + " " + v.spec.Job.TimeZone
}

// overlapOf returns the job's overlap policy. Runs that would write to the same files never overlap.
func overlapOf(v *version) spec.Overlap {
	if v.schedule == nil || v.spec.Job.Overlap == spec.Allow && (len(v.writes) > 0 || soleShare(v.spec) != "") {
		return spec.Skip
	}
	return v.spec.Job.Overlap
}

// job is a service whose tasks run to completion. It manages the runs of that service.
type job struct{ *service }

func (j job) lastRun() *run {
	if len(j.runs) == 0 {
		return nil
	}
	return j.runs[len(j.runs)-1]
}

func (j job) activeRuns() []*run {
	return slices.DeleteFunc(slices.Clone(j.runs), func(r *run) bool { return !r.active() })
}

// mayOverlap reports whether a further run may start beside the active ones, or in their place.
func (j job) mayOverlap() bool {
	active := j.activeRuns()
	if overlapOf(j.current) == spec.Skip {
		return !slices.ContainsFunc(active, func(r *run) bool { return j.lostTaskOf(r) == nil })
	}
	return len(active) < maxActiveRuns
}

// lostTaskOf returns one of a run's tasks if only lost tasks are left and the next run may start beside them. Otherwise it returns nil.
func (j job) lostTaskOf(r *run) (lost *task) {
	for _, sl := range j.slots {
		if sl.Run != r.Number || sl.Retired {
			continue
		}
		if len(sl.Tasks) == 0 || !sl.Tasks[0].lost() || sl.Tasks[0].binding() {
			return nil
		}
		lost = sl.Tasks[0]
	}
	return lost
}

// settleRuns starts the runs that are due, and settles the active ones.
func (j job) settleRuns() {
	r := &j.Rollout
	j.retireEnded()
	j.slotSet().sweep() // New slots could fill each Flush, and the old ones would never be deleted.
	switch {
	case !r.Released || j.held():
	case j.current.schedule == nil && j.Job.Template != j.current.Template:
		j.startRun(time.Time{})
	case j.current.schedule != nil && j.core.blocked != FullReason: // Even a run without a task adds to the history.
		j.followSchedule()
	}
	j.settleActive()
	last := j.lastRun()
	switch {
	case !r.Released || r.Outcome != api.InProgress || j.held() && j.current.StandsFor == "":
	case j.current.schedule != nil || last == nil || last.Outcome == api.Succeeded:
		j.markStable()
		j.finish(api.Succeeded, "")
	case last.Outcome == api.GaveUp:
		j.finish(api.GaveUp, last.Message)
	case j.census.running > 0 || j.blocked() != "": // Job.Timeout limits a run that has started.
		r.Progress = j.core.now
	case j.reached(r.Progress.Add(r.Policy.Deadline.D())):
		j.endRun(last, api.GaveUp, fmt.Sprintf("no task has run for %s; %s", r.Policy.Deadline, j.status().explain()))
	}
}

// settleActive settles the active runs, and counts their slots.
func (j job) settleActive() {
	j.census = census{}
	for _, active := range j.activeRuns() {
		j.settleRun(active)
	}
}

// retireEnded retires the slots of runs that have ended, as many as this Flush may change.
func (j job) retireEnded() {
	active := j.activeRuns()
	j.slotSet().retire(func(sl *slot) bool {
		return !slices.ContainsFunc(active, func(r *run) bool { return r.Number == sl.Run })
	})
}

// uninformed reports whether a task may have ended unnoticed while no master led. That lasts for at most reconcileTime.
func (j job) uninformed() bool {
	unheard := func(t *task) bool { return !t.confirmed && !t.lost() && t.Launched.Before(j.core.subscribed) }
	return slices.ContainsFunc(j.slots, func(sl *slot) bool { return slices.ContainsFunc(sl.Tasks, unheard) }) &&
		!j.reached(j.core.subscribed.Add(reconcileTime))
}

// followSchedule starts at most one run, for the latest time of the schedule that has come.
func (j job) followSchedule() {
	now, schedule := j.core.now, j.current.schedule
	if due := schedule.Latest(j.Job.Scheduled, now); !due.IsZero() {
		if j.uninformed() {
			return
		}
		j.settleActive() // A run whose last task has just ended does not overlap.
		j.Job.Scheduled = due
		j.save()
		switch {
		case now.Sub(due) > lateTime && j.current.spec.Job.Missed == spec.SkipMissed:
			j.skipRun(due, "its time was missed")
		case !j.mayOverlap():
			j.skipRun(due, "the previous run was still active")
		default:
			j.startRun(due)
		}
	}
	j.reached(schedule.Next(j.Job.Scheduled))
}

func (j job) addRun(scheduled time.Time) *run {
	j.Job.LastRun++
	r := &run{Number: j.Job.LastRun, Version: j.Current, Outcome: api.InProgress, Scheduled: scheduled, Started: j.core.now}
	j.runs = append(j.runs, r)
	j.saveRun(r)
	j.save()
	return r
}

func (j job) saveRun(r *run) { j.core.store.put(j.key("run", r.Number), r) }

// skipRun records a run that does not start. It replaces a skipped run before it, so that skipped runs don't push
// the others out of the history.
func (j job) skipRun(scheduled time.Time, why string) {
	if last := j.lastRun(); last != nil && last.Outcome == api.Skipped {
		j.runs = j.runs[:len(j.runs)-1]
		j.core.store.put(j.key("run", last.Number), nil)
	}
	j.endRun(j.addRun(scheduled), api.Skipped, why)
}

// startRun starts a run. It ends the active ones, unless runs may overlap.
func (j job) startRun(scheduled time.Time) {
	if overlapOf(j.current) != spec.Allow {
		for _, r := range j.activeRuns() {
			why := fmt.Sprintf("run %d replaced it", j.Job.LastRun+1)
			if t := j.lostTaskOf(r); t != nil {
				why += "; its result is unknown, because " + t.Host + " does not answer"
			}
			j.endRun(r, api.GaveUp, why)
		}
	}
	j.Job.Template = j.current.Template
	j.report(api.RunEvent, "run %d begins", j.addRun(scheduled).Number)
	j.unsettle()
}

func (j job) endRun(r *run, outcome api.Outcome, message string) {
	r.Outcome, r.Message, r.Ended = outcome, message, j.core.now
	j.saveRun(r)
	if message != "" {
		message = ": " + message
	}
	j.report(api.RunEvent, "run %d %s%s", r.Number, outcome, message)
	j.retireEnded()
	extra := len(j.runs) - len(j.activeRuns()) - j.current.spec.Job.History
	j.runs = slices.DeleteFunc(j.runs, func(old *run) bool {
		if extra <= 0 || old.active() {
			return false
		}
		extra--
		j.core.store.put(j.key("run", old.Number), nil)
		return true
	})
	j.unsettle()
}

// settleRun gives a run its slots, and ends it when they have completed.
func (j job) settleRun(r *run) {
	v := j.version(r.Version)
	more := j.addCompletions(r, v)
	// Unless runs may overlap, the tasks of an earlier one must end first.
	waits := overlapOf(v) != spec.Allow && slices.ContainsFunc(j.slots, func(sl *slot) bool {
		return sl.Run != r.Number && slices.ContainsFunc(sl.Tasks, func(t *task) bool { return !t.lost() })
	})
	size := j.size(v)
	for _, sl := range j.slots {
		if sl.Run != r.Number || sl.Retired {
			continue
		}
		more = true
		j.census.slots++
		var w want
		if len(sl.Tasks) > 0 {
			j.watchAttempt(r, sl.Tasks[0])
		} else if n := j.core.cluster.nodes[sl.Agent]; sl.Agent != "" && j.core.cluster.known && (n == nil || n.state == draining) {
			sl.retire() // Its agent has left the cluster.
			j.unsettle()
		} else if !waits && j.reached(sl.NotBefore) {
			w = want{kind: fill, version: v, size: size}
		}
		sl.setWant(w)
	}
	switch timeout := v.spec.Job.Timeout; {
	case !r.active():
	case !more && r.Unseen:
		j.endRun(r, api.GaveUp, "it ended after the backup from which the masters were restored, so its result is unknown")
	case !more:
		j.endRun(r, api.Succeeded, "")
	case timeout > 0 && j.reached(r.Started.Add(timeout.D())) && !j.uninformed():
		j.endRun(r, api.GaveUp, fmt.Sprintf("it took longer than %s", timeout))
	}
}

// addCompletions adds slots to a run, and reports whether further ones will follow.
func (j job) addCompletions(r *run, v *version) (more bool) {
	add := func(agent string) {
		r.Begun++
		sl := j.slotSet().add(r.Begun)
		sl.Run, sl.Agent = r.Number, agent
		sl.save()
		j.saveRun(r)
	}
	if v.spec.Global {
		if r.Begun == 0 && j.core.cluster.known && !j.postponed() {
			for _, n := range j.core.cluster.sorted() {
				if n.state == active && v.constraints.Unmet(&n.Agent) == "" {
					add(n.ID)
				}
			}
		}
		return r.Begun == 0
	}
	free := max(j.Replicas, 1)
	for _, sl := range j.slots {
		if sl.Run == r.Number && !sl.Retired {
			free--
		}
	}
	for ; free > 0 && r.Begun < v.spec.Job.Completions && !j.postponed(); free-- {
		add("")
	}
	return r.Begun < v.spec.Job.Completions
}

// watchAttempt counts a task of a run. It gives up on a lost one at once if a retry can run elsewhere, and else after a long wait.
func (j job) watchAttempt(r *run, t *task) {
	t.askIfSilent()
	if t.State == v1.TaskState_TASK_RUNNING || t.lost() {
		j.census.running++
	}
	if !t.lost() || t.binding() {
		return
	}
	other := func(n *node) bool {
		return n != t.node && n.state == active && t.slot.obstacle(want{version: t.version}, n) == ""
	}
	switch {
	case r.Failed < t.version.spec.Job.Retries && j.blocked() == "" && slices.ContainsFunc(j.core.cluster.sorted(), other):
		if !t.unreachable() {
			j.core.effects.Kill = append(j.core.effects.Kill, t.ref())
		}
		t.end(v1.TaskState_TASK_UNREACHABLE, "its agent does not answer", crashed)
	// An agent can't return while no master leads, so it gets some time after a failover.
	case t.unreachable() && j.reached(t.Ended.Add(lostTime)) && j.reached(j.core.subscribed.Add(reconcileTime)):
		t.end(t.State, fmt.Sprintf("its agent was out of reach for %s", lostTime), crashed)
	}
}

// endAttempt records the end of a task of a run. grows is as for slot.restart.
func (j job) endAttempt(t *task, how ending, grows bool) {
	sl := t.slot
	i := slices.IndexFunc(j.runs, func(r *run) bool { return r.Number == sl.Run })
	if i < 0 {
		return
	}
	r := j.runs[i]
	r.Attempts = append(r.Attempts[max(0, len(r.Attempts)+1-keptAttempts):], attempt{sl.Number, t.taskRecord})
	j.saveRun(r)
	if sl.Retired || !r.active() {
		return
	}
	if !t.Running.IsZero() {
		j.Rollout.Progress = j.core.now
	}
	switch {
	case how == succeeded:
		r.Succeeded++
		sl.retire()
	case how == taken && j.core.cfg.paused(): // It has probably ended after the backup, and must not run twice.
		if len(sl.Tasks) == 0 {
			r.Unseen = true
			sl.retire()
		}
	case how == dropped || how == taken && t.Running.IsZero(): // It never ran, so it may run now.
		sl.drops++
		sl.delay(sl.drops, 0)
	case t.evicted: // A revocable job expects that, so it costs no retry.
		sl.Failures++
		sl.Restarts++
		sl.delay(sl.Failures, 0)
	default:
		r.Failed++
		sl.Failures++
		sl.Restarts++
		sl.delay(sl.Failures, t.version.spec.Restart.Delay.D())
		if r.Failed > t.version.spec.Job.Retries {
			why := "task on " + t.Host + " " + t.summary()
			if grows {
				why += "; the next run gets more memory"
			}
			j.endRun(r, api.GaveUp, why)
		}
	}
}
