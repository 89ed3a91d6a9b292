package batch

// A backup does not know the tasks that began after it. So after a restore, a retry would give their IDs to new tasks, and their logs
// would be ambiguous. The shell therefore asks the agents for their records, and the retry skips the attempts that those show.

import (
	"slices"

	api "mezzo/api/mezzo/services"
)

// UnusedAttempts has, by the ID of a job, an array or a gang, the lowest api.OneOff.Retried from which on none of its tasks has run.
type UnusedAttempts map[string]int

// Note records that a task has run, if it belongs to the job, the array or the gang with an ID.
func (u UnusedAttempts) Note(id, task string) {
	job, retried := api.JobOf(task)
	if array, _, isElement := api.SplitElementID(job); job == id || isElement && array == id {
		u[id] = max(u[id], retried+1)
	}
}

// NoteUnheard records that an agent has not told which tasks of a job have run there. The job then skips as many attempts as it can have
// had without a user's retry.
func (u UnusedAttempts) NoteUnheard(id string) { u[id] = max(u[id], api.MaxRetries+1) }

// RetriedFromBackup returns the jobs, arrays and gangs from before a restore that a retry of id may start, including its dependents.
func (q *Queue) RetriedFromBackup(id string) []string {
	all, dependents := []string{q.wholeOf(id)}, q.dependents()
	seen := map[string]bool{all[0]: true}
	for i := 0; i < len(all); i++ {
		for _, other := range dependents[all[i]] {
			if !seen[other] {
				all, seen[other] = append(all, other), true
			}
		}
	}
	return slices.DeleteFunc(all, func(other string) bool {
		job, known := q.Get(other)
		return !known || !q.Summaries.FromBackup(&job)
	})
}

// skipAttempts makes the elements of a rerun begin with at least the attempt first.
func (run *rerun) skipAttempts(first int) {
	for _, i := range run.indexes {
		if e := run.endOf(i); e.NextRetried() < first {
			e.Retried, e.Launched = first-1, true
			run.adopted[i] = *e
		}
	}
}
