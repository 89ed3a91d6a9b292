package core

import (
	"cmp"
	"maps"
	"slices"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// No rollback repeats a command. A migration that has run would run again on the data that its failed successor has
// changed. This holds for each task of a spec.Service.OneShot, and for any other task that has completed for good.
//
// The scheduler can't know whether `restart: "no"` describes a command or a server, so such a service has the slots of a
// server, and `up` does not wait for its end. Each slot remembers how the versions have ended in it.

// family identifies the versions whose tasks run the same command. A resize changes the version of a running task.
func (v *version) family() string { return cmp.Or(v.Family, v.Template) }

// remember records how the command of t has ended. The caller must save the slot.
func remember(t *task, outcome api.Outcome) {
	sl := t.slot
	if sl.Run != 0 || sl.Retired || sl.service.OneOff != nil {
		return
	}
	maps.DeleteFunc(sl.Ran, func(family string, _ api.Outcome) bool {
		return !slices.ContainsFunc(sl.service.versions, func(v *version) bool { return v.family() == family })
	})
	if sl.Ran == nil {
		sl.Ran = map[string]api.Outcome{}
	}
	sl.Ran[t.version.family()] = outcome
}

// endOneShot handles the end of a task that is never restarted. It reports whether the task may have run.
func endOneShot(t *task, how ending) (ran bool) {
	if how == dropped || how == unlaunched || how == taken && t.Running.IsZero() {
		return false
	}
	outcome := api.GaveUp
	if how == succeeded {
		outcome = api.Succeeded
	}
	remember(t, outcome)
	return true
}

// earlierEnd returns slot.Done for a slot that returns to a version. asked is set if a user has named this rollback: then a
// task that an update has stopped starts again, because it is probably a server.
func earlierEnd(sl *slot, v *version, asked bool) api.Outcome {
	outcome := sl.Ran[v.family()]
	runs := slices.ContainsFunc(sl.Tasks, func(t *task) bool { return t.version.family() == v.family() && !t.Stopping })
	switch {
	case runs || outcome == api.InProgress && asked:
		return ""
	case outcome == api.InProgress:
		return api.GaveUp
	}
	return outcome
}

// hasRun reports whether a return to a version would start no task.
func hasRun(s *service, v *version, asked bool) bool {
	if v.spec.Job != nil {
		return v.schedule == nil
	}
	return hasActiveSlot(s) && !slices.ContainsFunc(s.slots, func(sl *slot) bool { return !sl.Retired && earlierEnd(sl, v, asked) == "" })
}

// policyOf returns the spec whose restart policy applies to a task. A change of the policy alone replaces no task.
func policyOf(t *task) *spec.Service {
	if current := t.slot.service.current; current != nil && t.version.Template == current.Template {
		return current.spec
	}
	return t.version.spec
}
