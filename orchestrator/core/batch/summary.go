package batch

import (
	"cmp"
	"math"
	"slices"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/queue"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/summary"
)

// seconds rounds to milliseconds, which keeps the records short. It is never negative.
func seconds(d time.Duration) float64 { return float64(max(d, 0).Milliseconds()) / 1000 }

// countReservation adds what the job's task has reserved from its arrival at the agent, or from its last resize, until a time.
func (o *job) countReservation(t *state.Task, until time.Time) {
	r := o.edit()
	held, size := seconds(until.Sub(state.Latest(cmp.Or(t.Times.Arrived, t.Launched), r.Counted))), r.Shown.Size
	u := api.JobUsage{RunSeconds: held, ReservedCPUSeconds: math.Round(1000*held*size.CPUs) / 1000, ReservedMemMB: size.MemMB}
	if r.Counted.IsZero() {
		u.WaitSeconds = seconds(t.Launched.Sub(r.Shown.Submitted))
	}
	r.Shown.Usage.Add(u)
	r.Counted = until
}

// countTask adds a task that has ended.
func (o *job) countTask(t *state.Task, cause onexit.Cause) {
	o.edit().Exited = t.Times.Ended
	o.countReservation(t, cmp.Or(t.Times.Ended, o.Store.Now))
	if !cause.NoContainer() || !t.Running.IsZero() {
		o.edit().Shown.Usage.Tasks++
	}
	if times := t.Times; cause == onexit.Succeeded && times.Setup > 0 && !times.Started.IsZero() {
		o.edit().Shown.Usage.Add(api.JobUsage{SetupSeconds: seconds(times.Setup), ProgramSeconds: seconds(times.Ended.Sub(times.Started))})
	}
}

// countMeasurement adds the usage that a task's last status reports, if it does.
func (o *job) countMeasurement(status *v1.TaskStatus) {
	if used, ok := labels.UsedOf(status.GetLabels()); ok {
		peak := math.Ceil(float64(used.PeakMemBytes) / (1 << 20))
		o.edit().Shown.Usage.Add(api.JobUsage{Measured: 1, CPUSeconds: new(seconds(used.CPU)), PeakMemMB: peak})
	}
}

// summarize saves the summary of a single job that has ended, or of the array whose last element o was.
func (o *job) summarize(ended api.OneOff, ends queue.Ends) {
	if o.OneOff.PullOnly {
		return
	}
	s := &summary.Summary{Shown: ended}
	s.Shown.FrameworkID = o.queue.framework
	if a := o.array(); a != nil {
		s.Table = a.Table
	}
	// A job that has succeeded may lose its results. But the recipes of a flood of single jobs would shorten the team's history too much.
	if !ended.ResultsUnpromised || o.array() != nil || o.Current.Spec.Task.Directory != "" {
		s.Recipe = o.recipe()
	}
	if !ended.Succeeded() && !o.hasClient() && !o.killedByUser() {
		s.Serial = o.queue.Summaries.NextSerial()
	}
	if s.Recipe != nil || o.array() != nil {
		s.Ends = ends
	}
	o.queue.Summaries.Add(s)
}

// ExpireSummaries forgets the summaries that are too old, and sets the time of the next Flush.
func (q *Queue) ExpireSummaries() { q.Summaries.Expire(len(q.arrays) > 0) }

// hasClient reports whether a client watches the job or replaces it.
func (o *job) hasClient() bool {
	g := o.gang()
	return o.OneOff.Attached || o.OneOff.Entry.Managed || g != nil && g.Attached
}

// killedByUser reports whether a user has killed the job, or its whole array.
func (o *job) killedByUser() bool {
	if a := o.array(); a != nil {
		return a.Killed
	}
	return o.OneOff.KilledBy == state.ByUser
}

// recipe returns how to make the job, or other elements of its array, again. It returns nil if the job depends on a client, or if
// a restore has found only its task.
func (o *job) recipe() *summary.Recipe {
	r, v, g := o.OneOff, o.Current, o.gang()
	if o.hasClient() || r.Entry.RunsOnce() || v.User == "" {
		return nil
	}
	recipe := &summary.Recipe{
		Version: state.VersionRecord{User: v.User, Granted: v.Granted, SpecJSON: v.SpecJSON}, Spec: v.Spec, Profile: o.Profile,
		Entry: queue.Entry{
			Retries: r.Entry.Retries, Preemptible: r.Entry.Preemptible, OnHoldBy: r.Entry.OnHoldBy, UniqueName: r.Entry.UniqueName,
			Unmanaged: r.Entry.Array == "", RetryKeys: r.Entry.RetryKeys, Driver: r.Entry.Driver,
		},
		Project: r.Project, Service: r.Service, Shares: r.Shares, Leaves: r.Leaves, AnyNetwork: r.AnyNetwork, FailedOn: *o.Failed(),
	}
	if r.Entry.HeldAlone {
		recipe.Entry.OnHoldBy = ""
	}
	after := r.Entry.After
	if a := o.array(); a != nil {
		after, recipe.Parallel, recipe.Profile = a.Unmet, a.Parallel, a.Profile
		recipe.Entry.RetryKeys = a.RetryKeys
	}
	recipe.Entry.After = slices.DeleteFunc(slices.Clone(after), func(p api.Prerequisite) bool {
		other, known := o.queue.Get(p.ID)
		return known && !other.Ended.IsZero() && queue.Unmet(p, &other) == ""
	})
	if g != nil {
		recipe.PerAgent = g.PerAgent
	}
	return recipe
}

// summarized is Get for a job that neither waits nor runs, and has no result.
func (q *Queue) summarized(id string) (api.OneOff, bool) {
	if s := q.Summaries.Get(id); s != nil {
		return s.Shown, true
	}
	array, index, isElement := api.SplitElementID(id)
	all, known := q.elementsOf(array)
	if !isElement || !known || !all.whole.Array.Has(index) {
		return api.OneOff{}, false
	}
	at := all.whole.Ended
	if a := q.arrays[array]; a != nil {
		at = state.Latest(a.LastEnd, a.Shown.Submitted)
	}
	shown := new(all.end(index)).Element(all.whole, index, at)
	if r := all.table.EndedRange(index); r != nil {
		shown.Message, shown.Ended, shown.Summarized = r.Message, r.Ended, false
	}
	return shown, true
}

// endedInRange reports whether an element has last ended in a range. If it has a result, that is of an earlier attempt.
func (q *Queue) endedInRange(id string) bool {
	array, index, _ := api.SplitElementID(id)
	all, _ := q.elementsOf(array)
	return all.table.EndedRange(index) != nil
}
