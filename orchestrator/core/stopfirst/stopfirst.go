// Package stopfirst decides whether a replica's old task must end before its new task starts. Updates, rollbacks, moves and their plans
// all ask this package. The answer follows from what the old task's launch has claimed, what the new launch will claim, and the
// order that the user has chosen.
//
// An agent holds a launch back while an earlier task claims one of its volumes, and the master refuses a port that another service
// still publishes. Both are only fences: they stop no task. So whatever they wait for must be a reason to stop first here.
// See docs/design/services.md#the-order-of-an-update.
//
//mezzo:pure package
package stopfirst

import (
	"slices"

	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/edits"
	"mezzo/orchestrator/core/state"
)

// Reason says why an old task must stop first.
type Reason int

// The reasons. If several apply, Decide returns the first.
const (
	None      Reason = iota // the new task starts first
	Policy                  // the order in the service's spec is stop-first
	Volume                  // the old task may write to a volume that the new task mounts
	Unwritten               // the old task has an anonymous volume, and may make its first write at any moment
	Host                    // both tasks need the same port, device or files of the host
	Edits                   // the new task brings edited files to a volume that the old task mounts
)

// Decide returns why old must end before its slot starts a task of next. policy is the order that the spec asks for.
func Decide(old *state.Task, next *state.Version, policy spec.Order) Reason {
	switch {
	case policy == spec.StopFirst:
		return Policy
	case len(contested(old, next)) > 0:
		return Volume
	case old.HasAnonymous() && next.Spec.KeepsVolumes():
		return Unwritten
	case needsHost(old.Version.Spec, next.Spec):
		return Host
	case edits.Blocks(old, next):
		return Edits
	}
	return None
}

// Why is like Decide, with the policy that applies now: that of the rollout if next replaces another version in it, and otherwise
// that of next itself.
func Why(old *state.Task, next *state.Version) Reason {
	s, policy := old.Service(), next.Spec.Update.Order
	if s.Rollout.InProgress() && next == s.Current && !old.Version.IsCurrent() {
		policy = s.Rollout.Policy.Order
	}
	return Decide(old, next, policy)
}

// StopsFirst reports whether old must end before its slot starts a task of next.
func StopsFirst(old *state.Task, next *state.Version) bool { return Why(old, next) != None }

// EndsOverlap reports whether old must stop at once, because its successor was launched beside it although old should have stopped
// first. That happens if a lost task returns. old may otherwise stay until the successor has
// proven itself, unless its own version forbids an overlap, or the agent holds the successor back for old.
func EndsOverlap(old, successor *state.Task) bool {
	heldBack := successor.Running.IsZero() && len(contested(old, successor.Version)) > 0
	return heldBack || old.Version.Spec.Update.Order == spec.StopFirst && StopsFirst(old, successor.Version)
}

// contested returns the volumes that old claims as a writer, and that a task of next would mount in the same slot.
//
// A launch claims all anonymous volumes of its replica, because only the agent learns which VOLUMEs the image has. The claim lasts as
// long as the task, even if the task turns out not to mount the volume. Task.Writes lists only what the agent has reported.
func contested(old *state.Task, next *state.Version) []string {
	claimed := slices.Concat(old.Writes(), old.Slot.Kept(old.Version))
	if len(claimed) == 0 {
		return nil
	}
	mounted := old.Slot.Volumes(next)
	return slices.DeleteFunc(claimed, func(name string) bool { return !slices.Contains(mounted, name) })
}

// needsHost reports whether next expects to be alone with something of the host that old may have. It matters in a rollback, which
// follows the policy of the version that it leaves. An agent listens on each published port, so a task on the host's network can't.
func needsHost(old, next *spec.Service) bool {
	takesPort := next.Task.NetworkMode == spec.HostNetwork && len(old.Task.Ports) > 0
	return next.Update.Order == spec.StopFirst && (takesPort || next.Task.Exclusive() && old.Task.Exclusive())
}
