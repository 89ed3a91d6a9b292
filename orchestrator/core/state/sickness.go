package state

import (
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/condition"
)

// sickness is what the latest list of agents says about an agent's conditions.
type sickness struct {
	Faults    []*condition.Condition // those of its conditions that are failures
	SickSince time.Time              // when this leader first saw a fault of the present ones; zero without Faults
}

// noteConditions records an agent's conditions, and reports whether the types of its faults have changed.
func (s *sickness) noteConditions(now time.Time, all []*condition.Condition) (changed bool) {
	faults := slices.DeleteFunc(slices.Clone(all), func(c *condition.Condition) bool { return !condition.IsFault(c) })
	changed = condition.Types(faults) != condition.Types(s.Faults)
	if len(faults) == 0 {
		s.SickSince = time.Time{}
	} else if len(s.Faults) == 0 {
		s.SickSince = now
	}
	s.Faults = faults
	return changed
}

// CannotLaunch reports whether the agent is so sick that it would not even restart a task.
func (s *sickness) CannotLaunch() bool { return len(s.Faults) > 0 && !condition.RestartsOnly(s.Faults) }

// TakesOnlyRestarts reports whether the agent's state or one of its offers says so. A list of agents may be older than an offer.
func (n *Node) TakesOnlyRestarts() bool {
	return n.State == RestartsOnly || slices.ContainsFunc(n.offers, (*v1.Offer).GetRestartsOnly)
}

// AwaitsRepair names the sick agent on which a task has yet to start, or returns "". An agent that can't save sends no status.
func (t *Task) AwaitsRepair() string {
	if !t.Running.IsZero() || !t.Node.CannotLaunch() {
		return ""
	}
	return "the repair of " + t.Host + ", which reports " + condition.Types(t.Node.Faults) + " (see `mezzo agents`)"
}
