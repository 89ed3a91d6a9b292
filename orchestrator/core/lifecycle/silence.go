package lifecycle

import (
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

// Reconcile acts on what time and silent agents have done to the tasks of a service. Call it before the service's controller.
func Reconcile(s *state.Service) {
	endOrphans(s)
	endReplaced(s)
	noteSilence(s)
}

// noteSilence reports the tasks of a service whose agents have just fallen silent, and finds its binding tasks (see Task.Binding).
func noteSilence(s *state.Service) {
	s.Binders = volume.RemovedShareWriters(s)
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			if t.Silent() && !t.WasUnknown {
				t.Report("is in an unknown state: its agent does not answer")
			}
			if t.WasUnknown && !t.Unknown() {
				t.Rediscovered = s.Store.Now
			}
			t.WasUnknown = t.Unknown()
			volume.NoteSilence(t)
			scaledDown := sl.Retired && sl.Run == 0
			if (t.Lost() || scaledDown) && (t.AtMostOnce() || t.MayHaveData()) {
				s.Binders = append(s.Binders, t)
			}
		}
	}
}

// killTime is how long an agent may need to end a task, beyond the task's grace period.
const killTime = 5 * time.Second

// Orphan records the answer that the master does not know a task that writes.
//
// The master forgets the tasks of a framework at its teardown, while they have their grace period to stop. The core keeps such an
// orphan in its slot for that time, so that all rules about writers apply to it. Each answer starts the wait again, because the
// agent may have learned of the teardown only now.
func Orphan(t *state.Task) {
	if !t.IsOrphan() {
		t.Report("is unknown to the master, and gets its grace period to stop")
	}
	t.Confirmed = true
	r := t.Edit()
	r.State, r.Message = v1.TaskState_TASK_KILLING, "the master does not know it"
	r.Orphaned, r.Ready, r.Ended = t.Store().Now, time.Time{}, time.Time{}
}

// endOrphans ends the orphans of a service that have had their time on an agent that is connected.
func endOrphans(s *state.Service) {
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			if !t.IsOrphan() || !t.Confirmed || !connected(t.Node) {
				continue
			}
			if s.DueOrRequeue(t.Orphaned.Add(t.Version.Spec.Task.StopGrace.D()+killTime)) && !s.RequeueIfJournalFull() {
				End(t, v1.TaskState_TASK_GONE, t.Message, gone(t))
			}
		}
	}
}

// endReplaced ends the lost tasks that keep their replacement waiting, if their agent is back with a new ID. The master
// does that too, but a new leader that has not heard of the tasks only calls them unreachable.
func endReplaced(s *state.Service) {
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			blocks := t.Lost() && t.BlocksItsDisk()
			if blocks && !s.Store.Paused() && isReplaced(t) && !s.RequeueIfJournalFull() {
				End(t, v1.TaskState_TASK_GONE, "its agent has a new ID", onexit.Vanished)
			}
		}
	}
}

// isReplaced reports whether an agent with another ID has the disk and the address of a task's agent. It has killed the task before it
// took that ID. At another address, it may be a copy of a machine that still runs.
func isReplaced(t *state.Task) bool {
	old := t.Place()
	n := t.Store().Cluster.Find(old)
	return n != nil && n != t.Node && connected(n) && old.SameDiskAndAddress(n.Place())
}

func connected(n *state.Node) bool {
	return n.Verdict == state.Present && n.State != state.Inactive && n.State != state.Away
}
