package state

import (
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
	"mezzo/components/services/core/restart"
	"mezzo/components/services/core/sizing"
)

// PullSize is the size of a task that only pulls an image.
var PullSize = sizing.Size{CPUMilli: 10, MemMB: 32, MemLimitMB: 128}

// PullNeeds returns the resources that a task of PullSize takes from an offer.
func PullNeeds() resources.Quantities {
	return resources.Quantities{
		{Name: "cpus", Amount: resources.Scalar(PullSize.CPUMilli)}, {Name: "mem", Amount: resources.Scalar(1000 * PullSize.MemMB)},
	}
}

// Pull gets an image onto an agent before an update or a move stops a task. A bad image name then stops nothing, and the
// download is not part of the outage.
//
// It is not stored: a new leader kills the task, like any that it does not know, and pulls again.
type Pull struct {
	Slot    *Slot     // whose next task needs the image
	Version *Version  // has the image
	Old     *Task     // the task that waits for the pull; nil for a move
	Since   time.Time // since when it has wanted an offer
	// Ended tells its owner of the end of its task. cause is Succeeded if the agent has the image, whose digest may be empty.
	Ended func(t *Task, cause restart.Cause, digest string)

	Task *Task // nil unless it is under way; no slot has it
	Done bool  // nothing waits for it any more
}

// Waits reports whether the pull needs an offer.
func (u *Pull) Waits() bool { return u.Task == nil && !u.Done }

// Launch starts the task of the pull, with the spec of v. The agent's offers must have room for PullNeeds.
func (u *Pull) Launch(v *Version, n *Node) {
	sl, s := u.Slot, u.Slot.Service
	t := &Task{Slot: sl, Version: v, Node: n, Needs: PullNeeds(), TaskRecord: TaskRecord{
		ID: sl.NewTaskID("pull-"), VersionNumber: v.Number, Agent: n.ID, Host: n.Host, Size: PullSize,
		Launched: s.Store.Now, ByTag: v.Unresolved(),
	}}
	u.Task = t
	s.Store.Pulls[t.ID] = u
	n.AddLaunch(t).Pull = true
}

// End records the end of the pull's task, and tells its owner.
func (u *Pull) End(last v1.TaskState, message string, cause restart.Cause, digest string) {
	t := u.Task
	u.Task = nil
	t.SetEnd(last, message)
	t.SetEnding(cause)
	delete(t.Store().Pulls, t.ID)
	t.Store().ReviveOffers()
	u.Ended(t, cause, digest)
}

// Finish ends the wait for the pull, with or without the image.
func (u *Pull) Finish() { u.Done = true }

// Cancel kills the pull's task, if it has one. Its owner hears nothing more.
func (u *Pull) Cancel() {
	if t := u.Task; t != nil {
		delete(t.Store().Pulls, t.ID)
		t.SendKill()
	}
}

// DropPull cancels and forgets the slot's pull, if it has one.
func (sl *Slot) DropPull() {
	if sl.Pull == nil {
		return
	}
	sl.Pull.Cancel()
	sl.Pull = nil
	if sl.Want.Kind == WantPull {
		sl.ClearWant()
	}
}
