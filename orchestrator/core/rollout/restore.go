package rollout

import (
	"slices"

	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
)

// Parts of the reasons why a service is frozen.
const (
	untilUp      = "; its tasks keep running, but none is replaced until `mezzo up`"
	OtherVersion = "it runs another version than the backup has" + untilUp

	RanNewerVersion = "it has run a newer version than the backup has; it starts no task until `mezzo up`"
)

// NeedsSubmission reports whether a user must submit the service again before any other command can change it.
func NeedsSubmission(s *state.Service) bool {
	return s.FreezeReason != "" || s.Store.Paused() && WhyOutdated(s) != ""
}

// supersedesBackup reports whether a rollout of v shows that a restored backup is older than the service.
func supersedesBackup(s *state.Service, v *state.Version) bool {
	if !s.Store.Paused() || s.Current == nil {
		return false
	}
	return v.Hash != s.Current.Hash || WhyOutdated(s) != ""
}

// WhyOutdated returns why following the records of a service would stop a task or add a writer, or "".
func WhyOutdated(s *state.Service) string {
	v, live := s.Current, s.LiveTasks()
	switch {
	case v.IsPlaceholder():
		return "the backup lacks it" + untilUp
	case s.Rollout.Started.After(s.Store.Config.Restored): // A user has said what it should be.
		return s.FreezeReason
	case v.Spec.Autoscale != nil && s.Replicas > v.Spec.Autoscale.Max:
		return "it has more replicas than the backup allows" + untilUp
	}
	onAgent := map[*state.Node]int{}
	for _, t := range live {
		onAgent[t.Node]++
		limit := v.Spec.Placement.MaxPerAgent
		switch {
		case t.Version.Template != v.Template && (v.Spec.Job == nil || t.Version.IsPlaceholder()):
			return OtherVersion
		case !t.HasSizeOf(t.Version) && v.Spec.Job == nil:
			return "it has another size than the backup has" + untilUp
		case placement.Misplaced(v, t.Node), limit > 0 && onAgent[t.Node] > limit:
			return "it runs where the backup does not allow it" + untilUp
		}
	}
	for _, vol := range s.Volumes {
		if !v.Mounts(v.Writes, vol) {
			continue
		}
		for t := range vol.Tasks {
			ofNewerService := t.Version.IsPlaceholder() && t.Service() != s
			if len(live) == 0 && ofNewerService && slices.Contains(t.Writes(), vol.Name) {
				return "a newer service writes to its volume " + vol.CurrentName() + "; it starts no task until `mezzo up`"
			}
		}
	}
	return s.FreezeReason // An adoption or an earlier restore has set it.
}

// ForbidRollbacks prevents the rollback of updates that were under way at the time of the backup. They may have succeeded since.
func ForbidRollbacks(store *state.Store) {
	store.EachService(func(s *state.Service) {
		if r := &s.Rollout; r.InProgress() && r.Started.Before(store.Config.Restored) && s.CanRollBack() {
			s.Edit().StableNumber = 0
		}
	})
}
