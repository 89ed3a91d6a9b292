package batch

import (
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/backup"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/gang"
	"mezzo/orchestrator/core/state"
)

// Adopt returns the empty slot of the job whose task a restore has found. In the backup, the job may be missing, waiting, or
// running an earlier task. found is what the task shows of its spec.
func (q *Queue) Adopt(task state.TaskRecord, found *spec.Service) *state.Slot {
	id, retried := api.JobOf(task.ID)
	if q.separate(id) == nil { // Like a placeholder, it has no grant.
		q.add(state.Author{}, found, &state.OneOffRecord{Shown: api.OneOff{ID: id, Name: found.Name, Submitted: q.store.Now}})
	}
	o := q.job(id)
	if earlier := o.task(); earlier != nil { // It has ended, or the retry would not have begun.
		earlier.Forget()
	}
	o.setLaunched(true)
	r := o.edit()
	if unseen := retried - r.Shown.Retried; unseen > 0 && o.Current.ChosePreemptible() { // A preemption must not use a retry.
		r.Entry.Preemptions += unseen
		o.slot().Edit().Preempted += unseen
	}
	r.Arrived, r.Shown.Retried, r.Entry.Expires = true, retried, time.Time{}
	o.rules.adopted()
	r.Shown.State, r.Shown.AgentID, r.Shown.Host = stateName(v1.TaskState_TASK_STAGING), task.Agent, task.Host
	r.Shown.Size = state.ShowSize(task.Size, &found.Task.Size)
	o.publish()
	return o.slot()
}

// mayHaveRun is the reason for ending a job that was waiting when the backup was taken.
const mayHaveRun = "it may have run after the backup, so it is not launched; run it again if it has not"

// jobsOfBackup returns the jobs that the backup has, and that have no task.
func (q *Queue) jobsOfBackup() []*job {
	return slices.DeleteFunc(slices.Clone(q.jobs), func(o *job) bool {
		over := o.OneOff.RankEnd == gang.Succeeded || o.OneOff.RankEnd == gang.Final
		return o.task() != nil || over || o.OneOff.Shown.Submitted.After(q.store.Config.Restored)
	})
}

// Review describes the jobs that EndJobsOfBackup would end.
func (q *Queue) Review() (all []backup.Finding) {
	for _, o := range q.jobsOfBackup() {
		all = append(all, backup.Finding{Name: "task " + o.describeRange(), Message: mayHaveRun})
	}
	return all
}

// EndJobsOfBackup ends as many of the jobs that waited in the backup as fit into one Flush, and reports whether more are left.
// After the final review, call it and then Flush, and repeat until it returns false.
func (q *Queue) EndJobsOfBackup() (more bool) {
	for _, o := range q.jobsOfBackup() {
		if q.store.Journal.Full() {
			return true
		}
		o.rules.abandon(mayHaveRun)
	}
	q.Summaries.NoteRestore(len(q.arrays) > 0)
	return false
}
