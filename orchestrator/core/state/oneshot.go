package state

import (
	"maps"
	"slices"

	api "mezzo/api/mezzo/services"
)

// This file makes sure that no rollback repeats a command. Suppose that migration 1 has succeeded, and migration 2
// fails halfway. A plain rollback would run migration 1 again, on data that migration 2 has changed. The rule
// covers every task that is not restarted after a failure, and any other task that has completed and is not
// restarted.
//
// A plain command, or a service with `restart: "no"`, gets slots like a server, and `mezzo up` does not wait for it
// to exit. Each slot remembers, in SlotRecord.Ran, how each version's command ended in it.

// Remember records the outcome of the task's command in SlotRecord.Ran. It drops the entries of versions that are no
// longer kept. It does nothing for jobs, which keep their own results, or for a retired slot.
func (t *Task) Remember(outcome api.Outcome) {
	s := t.Service()
	if t.Slot.Run != 0 || t.Slot.Retired || s.OneOff != nil {
		return
	}
	r := t.Slot.Edit()
	maps.DeleteFunc(r.Ran, func(command string, _ api.Outcome) bool {
		return !slices.ContainsFunc(s.Versions, func(v *Version) bool { return v.command() == command })
	})
	if r.Ran == nil {
		r.Ran = map[string]api.Outcome{}
	}
	r.Ran[t.Version.command()] = outcome
}

// HasFailedForGood reports whether the slot has given up after a command that only a user may repeat.
func (sl *Slot) HasFailedForGood() bool {
	failed := func(v *Version) bool { return v.Template == sl.Template && sl.Ran[v.command()] == api.GaveUp }
	return sl.Done == api.GaveUp && slices.ContainsFunc(sl.Service.Versions, failed)
}

// EarlierEnd returns the value of Slot.Done for a slot that rolls back to v: the outcome with which v's command
// ended in this slot, or "" if a task of v may run.
//
// A command that the scheduler stopped before it ended is a special case. If a user asked for the rollback (asked
// is set), it starts again, because it is probably a server. In an automatic rollback it counts as failed.
func (sl *Slot) EarlierEnd(v *Version, asked bool) api.Outcome {
	outcome := sl.Ran[v.command()]
	runs := slices.ContainsFunc(sl.Tasks, func(t *Task) bool { return t.Version.command() == v.command() && !t.Stopping })
	switch {
	case runs || outcome == api.InProgress && asked:
		return ""
	case outcome == api.InProgress:
		return api.GaveUp
	}
	return outcome
}

// HasRun reports whether a rollback to v would start no task, because v is a job without a schedule, or its command
// has already ended in every active slot. asked is as for EarlierEnd.
func (s *Service) HasRun(v *Version, asked bool) bool {
	if v.Spec.Job != nil {
		return v.Schedule == nil
	}
	return s.HasActiveSlot() && !slices.ContainsFunc(s.Slots, func(sl *Slot) bool { return !sl.Retired && sl.EarlierEnd(v, asked) == "" })
}

// WasInterrupted reports whether the scheduler has stopped the command of v, so that only a user's rollback starts it again.
func (s *Service) WasInterrupted(v *Version) bool {
	return s.HasRun(v, false /* asked */) && !s.HasRun(v, true /* asked */)
}

// HasCompleted reports whether a slot remembers that the version's command has succeeded and is not to be restarted.
func (v *Version) HasCompleted() bool {
	return slices.ContainsFunc(v.service.Slots, func(sl *Slot) bool { return sl.Ran[v.command()] == api.Succeeded })
}
