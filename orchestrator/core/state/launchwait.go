package state

import (
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/queue"
)

// LaunchWait describes the slot's blocked launches, or returns nil. The elements of an array and the ranks of a gang share one Wait.
func (sl *Slot) LaunchWait() *onexit.Wait {
	if a := sl.Service.Array; a != nil {
		return a.Wait
	}
	return sl.Wait
}

// SetLaunchWait stores the result of LaunchWait. The end of an array's wait lets all its elements use offers again.
func (sl *Slot) SetLaunchWait(w *onexit.Wait) {
	switch a, st := sl.Service.Array, sl.Service.Store; {
	case w == sl.LaunchWait():
	case a == nil:
		sl.Edit().Wait = w
	default:
		a.Wait = w
		st.Journal.Put(queue.ArrayKey(a.Shown.ID), a)
		st.ReviveOffers()
	}
}

// IsBlocked reports whether a launch of the slot was blocked, and the slot still tries to start that task. A slot can also cease to
// need the task, as when a drain is cancelled.
func (sl *Slot) IsBlocked() bool {
	if sl.LaunchWait() == nil || sl.Retired || sl.Done != "" {
		return false
	}
	t := sl.Staying()
	return t == nil || t.Running.IsZero() || sl.Wants() || sl.Pull != nil || sl.NotBefore.After(sl.Service.Store.Now)
}

// followWait delays the slot's next task until the back-off of its LaunchWait has ended, and reports whether there is one. An array
// holds all its elements back by itself, and may end its wait early.
func (sl *Slot) followWait() bool {
	s, w := sl.Service, sl.LaunchWait()
	if isElement := s.Array != nil && !s.IsRank; isElement || !w.BacksOff(s.Store.Now) {
		return false
	}
	sl.Edit().NotBefore = w.Next
	return true
}
