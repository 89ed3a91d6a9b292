package state

import (
	"slices"
	"time"

	"mezzo/orchestrator/core/sizing"
)

// UnplacedTime is how long a slot waits for a suitable offer before the scheduler assumes that the cluster has no
// capacity for it.
const UnplacedTime = 5 * time.Second

// WantKind is the reason why a slot needs an offer. It is also a priority: lower kinds are served first.
type WantKind int

// The values of WantKind.
const (
	WantNothing WantKind = iota
	WantResume           // the slot has stopped its task for an update or a move, and needs the replacement
	WantFill             // the slot has no task that stays
	WantSurge            // the slot starts a new task beside the old one
	WantPull             // the slot pulls the new image before it stops the old task
	WantRoom             // the slot stops the old task as soon as an offer shows that the new one will fit
)

// Want describes the task for which a slot needs an offer. The controller sets it with SetWant, and package
// placement matches it with offers. It is not stored, because each reconciliation computes it again.
type Want struct {
	Kind      WantKind
	Version   *Version
	Size      sizing.Size
	Old       *Task // the task to replace; set for WantSurge, WantPull and WantRoom
	Move      bool  // Old must leave its agent
	Elsewhere bool  // for WantPull: the pull may run on an agent other than Old's
	WithData  bool  // for WantRoom: a transfer will bring the volumes, so their present agent does not matter
	// Stalled is for WantRoom: only sick agents suit the task, so the slot uses no offer, and its wait for capacity has not begun.
	Stalled bool
	// Spares is for WantSurge: the new task may fit in Old's place, but Old stays, because it is the service's only ready task.
	Spares bool
	// Learned is set if Size is what a borrower is expected to use, so that only an agent that measures usage suits it. It is set
	// only during a search.
	Learned bool
}

// Fill returns the Want of an empty slot that needs a task of version v.
func (s *Service) Fill(v *Version) Want { return Want{Kind: WantFill, Version: v, Size: s.Size(v)} }

// Wants reports whether the slot waits for an offer.
func (sl *Slot) Wants() bool { return sl.Want.Kind != WantNothing }

// ClearWant ends the slot's wait for an offer.
func (sl *Slot) ClearWant() { sl.Want = Want{} }

// SetWant records which task the slot waits for, and asks for new offers if that has changed. It clears the want
// instead if the task must not be launched now; see mayLaunch.
//
// If a task with an automatic size has found no capacity for UnplacedTime, SetWant lowers the size to that of the
// slot's last task (see LeastSize), so that a grown estimate does not keep the replica from starting.
func (sl *Slot) SetWant(w Want) {
	s := sl.Service
	if w.Kind == WantNothing || !s.mayLaunch(w) {
		sl.ClearWant()
		return
	}
	if !sl.Wants() || !sl.Want.sameTask(w) {
		sl.Since = s.Store.Now
		s.patience = time.Time{}
	}
	switch least := sl.LeastSize(w.Version, w.Size); {
	case s.LearnsSize(w.Version):
		if sl.Want.Version == w.Version && sl.Want.Size.Lent == w.Size.Lent {
			w.Size = sl.Want.Size // Package placement keeps the size up to date, with JobSizes.Fit.
		}
	case least != w.Size && s.DueOrRequeue(sl.Since.Add(UnplacedTime)):
		w.Size = least
	}
	if w != sl.Want {
		s.Store.ReviveOffers()
	}
	sl.Want = w
}

// Succeed gives a new slot the wait that another slot has had until it launched t. The slot's task is alike, so it neither begins its
// wait again, nor needs the offers that the other one has declined. Call SetWant next.
func (sl *Slot) Succeed(t *Task) {
	sl.Want, sl.Since = Want{Kind: WantFill, Version: sl.Service.Current, Size: t.Size}, t.Slot.Since
}

// SetAwaitsData records whether a transfer of volumes keeps the slot from starting its task. That is not a lack of
// capacity, so UnplacedTime counts only from the end of the transfer. A slot that was already unplaced stays
// unplaced.
func (sl *Slot) SetAwaitsData(awaits bool) {
	if sl.awaitsData {
		sl.Since = sl.Service.Store.Now
	}
	sl.awaitsData = awaits && !sl.Unplaced()
}

// sameTask reports whether other asks for essentially the same task as w, so that Slot.Since need not be reset.
func (w *Want) sameTask(other Want) bool {
	return w.Version.Template == other.Version.Template && (w.Old == nil) == (other.Old == nil) && w.Stalled == other.Stalled
}

// mayLaunch reports whether the task that w describes may be launched now. It may not if the service is blocked, if
// the version is a placeholder, or if another task is still finding out the image's digest. A pull need not wait
// for the digest.
func (s *Service) mayLaunch(w Want) bool {
	if s.WhyCannotLaunch() != "" || w.Version.IsPlaceholder() {
		return false
	}
	return w.Kind == WantPull || !s.awaitsScout(w.Version)
}

// Unplaced reports whether an empty slot has waited for UnplacedTime, so that the cluster seems to have no capacity
// for it. If the slot has waited less, the service is reconciled again when that time is up.
func (sl *Slot) Unplaced() bool {
	return sl.Want.Kind == WantFill && sl.Service.DueOrRequeue(sl.Since.Add(UnplacedTime))
}

// NoteWants records in Store.Wanting whether a slot of the service waits for an offer.
func (s *Service) NoteWants() {
	s.noteWants(slices.ContainsFunc(s.Slots, (*Slot).Wants), slices.ContainsFunc(s.Slots, (*Slot).wantsRegular))
}

func (sl *Slot) wantsRegular() bool { return sl.Wants() && !sl.Want.Size.Borrows() }

// noteWants updates Store.Wanting and its subsets.
func (s *Service) noteWants(wants, reserves bool) {
	note := func(set map[*Service]bool, isMember bool) {
		if isMember {
			set[s] = true
		} else {
			delete(set, s)
		}
	}
	st := s.Store
	note(st.Wanting, wants)
	note(st.wantingServices, wants && s.Parent != st.OneOffs)
	note(st.wantingRegular, reserves)
}

// WantsOnlyIdleCapacity reports whether no slot and no resize waits for regular CPUs and memory. Call it when no service is dirty.
func (st *Store) WantsOnlyIdleCapacity() bool {
	if len(st.wantingRegular) > 0 {
		return false
	}
	for t := range st.Cluster.Growing {
		if !t.Borrows() {
			return false
		}
	}
	return true
}

// WantingServices returns the services that wait for an offer, sorted, without the one-off jobs.
func (st *Store) WantingServices() []*Service { return SortedServices(st.wantingServices) }

// impatient is the special value of Service.patience that marks the end of the wait for a better agent.
var impatient = time.Unix(0, 0)

// Patient reports whether the service's replicas may still decline a usable offer in the hope of a better agent.
func (s *Service) Patient() bool { return s.patience != impatient }

// PassUpOffers begins a period of length d during which the service may wait for a better agent. It does nothing if
// that period has already begun or ended.
func (s *Service) PassUpOffers(d time.Duration) {
	if s.patience.IsZero() {
		s.patience = s.Store.Now.Add(d)
		s.RequeueAt(s.patience)
	}
}

// ExpirePatience ends the period that PassUpOffers began, if its time is up, and asks the master to offer the
// declined resources again.
func (s *Service) ExpirePatience() {
	if !s.patience.IsZero() && s.Patient() && s.DueOrRequeue(s.patience) {
		s.patience = impatient
		s.Store.ReviveOffers()
	}
}
