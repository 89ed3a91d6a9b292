package batch

import (
	"slices"

	api "mezzo/api/mezzo/services"
)

// inBacklog is the part of a job that noteQueued maintains.
type inBacklog struct {
	queuedAs string // its key in Queue.backlog; empty if it is not there
	left     bool   // Queue.leave has removed the job
}

// noteQueued brings the job's entry in Queue.backlog up to date.
func (o *job) noteQueued() {
	backlog, id := &o.queue.backlog, ""
	if o.array() == nil && !o.OneOff.Launched && !o.left {
		id = o.taskID()
	}
	if o.queuedAs != "" && o.queuedAs != id {
		backlog.Delete(o.queuedAs)
	}
	o.queuedAs = id
	entry := api.QueuedJob{Name: o.OneOff.Shown.Name, Since: o.OneOff.Shown.Submitted}
	if old, _ := backlog.Get(id); id != "" && old != entry { // Set copies the nodes that a reader still has.
		backlog.Set(id, entry)
	}
}

// describedAnyway is how many jobs of the backlog Front describes, so that the reader of a short queue needs no second request.
const describedAnyway = 16

// Front is like Waiting, but its cost does not grow with the number of single jobs. Of these, it returns the first of each lane and a
// few others. So the result includes the job that starts next, and a job of each size that waits for an offer. The field Backlog of the
// first entry lists all single jobs.
func (q *Queue) Front() []api.WaitingTask {
	var jobs []*job
	for _, m := range q.members { // They are sorted below.
		for _, o := range m.jobs {
			if !o.OneOff.Launched {
				jobs = append(jobs, o)
			}
		}
	}
	for _, one := range q.line.lanes {
		jobs = append(jobs, one.jobs[0])
	}
	for i := range min(q.backlog.Len(), describedAnyway) {
		task, _, _ := q.backlog.GetAt(i)
		id, _ := api.JobOf(task)
		jobs = append(jobs, q.job(id))
	}
	slices.SortFunc(jobs, compareJobs)
	front := q.waitingAmong(slices.Compact(jobs))
	if len(front) > 0 {
		front[0].Backlog = q.backlog.Copy()
	}
	return front
}

// Describe returns the entries of Waiting for some keys of a backlog. It leaves out the jobs that have ended since.
func (q *Queue) Describe(tasks []string) (all []api.WaitingTask) {
	for _, task := range tasks {
		id, _ := api.JobOf(task)
		if o := q.job(id); o != nil && o.taskID() == task {
			all = append(all, o.waitingEntry())
		}
	}
	return all
}
