package state

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/sizing"
)

// JobSizes chooses the amounts that the specs of jobs leave open, and those that preemptible jobs borrow. Package jobsize
// implements it. Call its methods only for versions for which Service.LearnsSize is true.
type JobSizes interface {
	// Size returns the size that the measured usage suggests for a task of v.
	Size(s *Service, v *Version) sizing.Size
	// Next is like Size for a task that waits. It adds a safety margin while little is known about the job.
	Next(s *Service, v *Version) sizing.Size
	// AsBorrower returns the result that Next would have if the job were preemptible.
	AsBorrower(s *Service, v *Version) sizing.Size
	// Knows reports whether the measured usage, and not the stated size, decides how much a task of v borrows.
	Knows(s *Service, v *Version) bool
	// Fit returns the size with which to search the present offers for a waiting slot. suits reports whether an agent meets the
	// slot's other requirements.
	Fit(sl *Slot, suits func(*Node) bool) sizing.Size
	// Follow returns the size that a running task should have.
	Follow(t *Task) sizing.Size
	// Added and Removed track the tasks in Store.Tasks.
	Added(t *Task)
	Removed(t *Task)
	// Deleted forgets what was learned about a service of a project. It may be called for any such service.
	Deleted(s *Service)
	// Ended learns from a task's last status, before the task is removed. It sets Task.Outgrown.
	Ended(t *Task, status *v1.TaskStatus, cause onexit.Cause)
}

// LearnsSize reports whether Store.JobSizes chooses the size of the tasks of v. A global job runs one task on each agent, so it is
// sized like a service.
func (s *Service) LearnsSize(v *Version) bool {
	return v.Spec.Job != nil && !v.Spec.Global && s.Store.JobSizes != nil
}
