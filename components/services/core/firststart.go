package core

import (
	"slices"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	api "mezzo/api/services"
)

// A task that has never passed its health check may be broken, or may be initializing a database. Nobody can tell which.
// Database images initialize only an empty directory, so the successor of a task that was killed halfway is healthy, with
// half of the data. How long such a task may take depends on what its end would cost:
//
//	it writes to a volume or a path of the host    any time; only a user's command stops it
//	it is part of an update, and writes nothing    twice as long as the service's slowest start, so a bad version fails soon
//	any other task                                 until Update.Deadline
//
// The task always gets the time that its check allows. See docs/design/065-work-in-progress.md.

// keepsData reports whether the tasks of the version write to files that outlive them.
func (v *version) keepsData() bool {
	return slices.ContainsFunc(v.spec.Task.Mounts, writesToVolume) || slices.ContainsFunc(v.spec.Task.Mounts, writesToPath)
}

// keepsData is like version.keepsData, and counts the anonymous volumes with data. The agent spares such a task by itself.
func (t *task) keepsData() bool { return t.Kept != "" || t.version.keepsData() }

// patienceFor returns Launch.Patience for the next task of a version.
func patienceFor(s *service, v *version) time.Duration {
	r, deadline := &s.Rollout, v.spec.Update.Deadline.D()
	switch {
	case v.keepsData():
		return labels.Forever
	case r.Replaces && !r.Back && r.Outcome == api.InProgress && v == s.current && !v.Good:
		return min(max(2*s.SlowestStart, time.Second), deadline)
	}
	return deadline
}

// starting reports whether the task runs, and has never been ready.
func (t *task) starting() bool {
	return t.State == v1.TaskState_TASK_RUNNING && !t.Passed && !t.Proven && !t.Stopping
}

// noteCheck records the first failure and the first success of the task's health check. Call it after t has taken the status.
func noteCheck(t *task, status *v1.TaskStatus) {
	if t.Passed {
		return
	}
	if t.Unhealthy && t.checkFailure == "" && status.GetReason() == v1.TaskStatus_REASON_TASK_HEALTH_CHECK_STATUS_UPDATED {
		t.checkFailure = readable.Cut(status.GetMessage(), maxMessageBytes/2)
	}
	t.Passed = !t.Ready.IsZero()
	if s, took := t.slot.service, t.Ready.Sub(t.Running); t.Passed && !t.Proven && took > s.SlowestStart {
		s.SlowestStart = took
		s.save()
	}
}

// initializing returns a task of the current version that may be halfway through setting up its data, or nil.
func initializing(s *service) *task {
	for _, t := range liveTasks(s) {
		if t.starting() && t.version.Template == s.current.Template && t.keepsData() {
			return t
		}
	}
	return nil
}

// endOfStartPeriod returns when the last start period of the new tasks ends, or the zero time.
func endOfStartPeriod(s *service) (end time.Time) {
	h := s.current.spec.Task.Health
	if h == nil || h.StartPeriod == 0 {
		return end
	}
	for _, t := range liveTasks(s) {
		if own := t.Running.Add(h.StartPeriod.D()); !t.Proven && t.version == s.current && own.After(end) {
			end = own
		}
	}
	return end
}

// warnOfInitializing adds a warning if a change stops a task that may be setting up its data.
func warnOfInitializing(p *proposal, change api.Change) {
	s := p.core.service(p.plan.Project, change.Service)
	if s == nil || s.Removed || s.current.spec.Job != nil || change.Action != api.Update && change.Action != api.Remove {
		return
	}
	if t := initializing(s); t != nil {
		p.warn("this stops the task of %s on %s, which has never been healthy; if it was still setting up its data, that data is incomplete",
			s.Name, t.Host)
	}
}

// checkText explains why a running task has not become ready.
func checkText(t *task) string {
	text := "task on " + t.Host + " has not passed its health check yet"
	if t.checkFailure != "" {
		text += " (" + t.checkFailure + ")"
	}
	if t.checkFailure != "" && t.starting() && t.keepsData() {
		text += "; it keeps running, because it may be setting up its data"
	}
	return text
}
