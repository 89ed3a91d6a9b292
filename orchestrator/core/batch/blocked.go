package batch

import (
	"cmp"
	"slices"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/avoid"
	"mezzo/orchestrator/core/gang"
	"mezzo/orchestrator/core/lifecycle"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/state"
)

// This file has the rules for jobs whose launches are blocked. lifecycle.NoteWait keeps their onexit.Wait.

// awaitUnblocking makes a job wait for its next launch, after that of its task t was blocked.
func (o *job) awaitUnblocking(t *state.Task, cause onexit.Cause) {
	if o.gang() == nil {
		o.edit().ReusesID = true
		t.Slot.Drops = 1 // Even the first relaunch waits, so that the master has forgotten the task's ID by then.
		lifecycle.NoteResult(t, cause)
	} else if cause == onexit.Blocked {
		o.queue.editArray(o.array()).FailedOn.Fail(o.Store.Now, avoid.Failure{Agent: t.Agent, Host: t.Host, Periods: avoid.JobPeriods})
	}
	o.launchAgain(t, t.Slot.LaunchWait().Why)
}

// heldByArray reports whether an element must not be launched now, because the launches of its array are blocked. One element at a time
// then tries for all, after each back-off. The first one that starts ends the wait.
func (o *job) heldByArray() bool {
	a := o.array()
	if a == nil || a.Wait == nil {
		return false
	}
	if a.Wait.BacksOff(o.Store.Now) {
		o.Store.ReviveOffersAt(a.Wait.Next)
		return true
	}
	t := o.members().trial
	return t != nil && o.Store.Tasks[t.ID] == t && t.Running.IsZero() && t.InContact()
}

// noteTrial records the launch of an element, if it tries for its blocked array.
func (o *job) noteTrial(t *state.Task) {
	if a := o.array(); a != nil && a.Wait != nil {
		o.members().trial = t
	}
}

// waitsForUnblocking completes the sentence "It waits for" for a job that backs off after a blocked launch. It returns "" for others.
func (o *job) waitsForUnblocking() string {
	if w := o.slot().LaunchWait(); w.BacksOff(o.Store.Now) || o.gang() == nil && o.heldByArray() {
		return "its next launch, because " + w.Why
	}
	return ""
}

// failWaitingElements ends the elements for which o has tried in vain for too long, with its message. Those that are on hold, or wait
// for another job, have not waited with it.
func (o *job) failWaitingElements(message string) {
	if o.array() == nil {
		return
	}
	o.slot().SetLaunchWait(nil)
	jobs := o.members().jobs
	for _, i := range sorted.Keys(jobs) {
		other := jobs[i]
		if r := other.OneOff; other != o && !r.Launched && r.Entry.OnHoldBy == "" && len(r.Entry.After) == 0 {
			other.edit().Shown.Reason = o.OneOff.Shown.Reason
			other.end(v1.TaskState_TASK_FAILED, message)
		}
	}
}

// endWaitIfAllRun ends the wait of a gang whose ranks have all started.
func (g ranks) endWaitIfAllRun() {
	unstarted := func(o *job) bool { return o.OneOff.Shown.Started.IsZero() }
	if g.Wait != nil && !slices.ContainsFunc(g.all, unstarted) {
		g.all[0].slot().SetLaunchWait(nil)
	}
}

// noteAborted records that the gang has stopped a rank before its program began, if the rank's last status proves that.
func (o *job) noteAborted(status *v1.TaskStatus) {
	aborted := status.GetReason() == v1.TaskStatus_REASON_TASK_KILLED_DURING_LAUNCH && state.FromAgent(status)
	if aborted && o.IsRank && o.OneOff.RankEnd == gang.Stopped {
		o.edit().RankEnd = gang.Aborted
	}
}

// Blocked describes the jobs, arrays and gangs whose launches have been blocked for long, without their team. It returns nil if there
// are none. A job on hold does not count, because it tries nothing.
func (q *Queue) Blocked() (b *api.BlockedJobs) {
	counted := map[*onexit.Wait]bool{} // The elements of an array share theirs.
	for _, o := range q.jobs {
		if len(o.Slots) == 0 || o.OneOff.Entry.OnHoldBy != "" {
			continue
		}
		w := o.Slots[0].LaunchWait()
		if !w.IsLong() || counted[w] {
			continue
		}
		counted[w] = true
		if b == nil || w.Since.Before(b.Since) {
			b = &api.BlockedJobs{ID: cmp.Or(o.OneOff.Entry.Array, o.Name), Since: w.Since, Why: w.Why}
		}
		b.Count = len(counted)
	}
	return b
}
