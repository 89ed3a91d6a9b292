package state

import (
	"maps"
	"slices"

	api "mezzo/api/services"
)

// No rollback repeats a command. A migration that has run would run again on the data that its failed successor has
// changed. This holds for each task of a spec.Service.OneShot, and for any other task that has completed for good.
//
// The scheduler can't know whether `restart: "no"` describes a command or a server, so such a service has the slots of a
// server, and `up` does not wait for its end. Each slot remembers how the versions have ended in it.

// Remember records how the command of a replica's task has ended.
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
	if outcome == api.Succeeded {
		s.Edit().LastCompleted = t.Version.command()
	}
}

// hasFailedForGood reports whether the slot has given up after a command that only a user may repeat.
func (sl *Slot) hasFailedForGood() bool {
	failed := func(v *Version) bool { return v.Template == sl.Template && sl.Ran[v.command()] == api.GaveUp }
	return sl.Done == api.GaveUp && slices.ContainsFunc(sl.Service.Versions, failed)
}

// EarlierEnd returns Slot.Done for a slot that returns to a version. asked is set if a user has named this rollback: then a
// task that an update has stopped starts again, because it is probably a server.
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

// HasRun reports whether a return to a version would start no task.
func (s *Service) HasRun(v *Version, asked bool) bool {
	if v.Spec.Job != nil {
		return v.Schedule == nil
	}
	return s.HasActiveSlot() && !slices.ContainsFunc(s.Slots, func(sl *Slot) bool { return !sl.Retired && sl.EarlierEnd(v, asked) == "" })
}

// HasCompleted reports whether the service or one of its slots remembers that the command of the version has succeeded for good.
func (v *Version) HasCompleted() bool {
	remembers := func(sl *Slot) bool { return sl.Ran[v.command()] == api.Succeeded }
	return v.service.LastCompleted == v.command() || slices.ContainsFunc(v.service.Slots, remembers)
}
