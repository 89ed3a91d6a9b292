package state

import (
	"slices"
	"time"

	"mezzo/components/services/core/sizing"
)

// UnplacedTime is how long a slot waits for an offer before the core assumes that there is no room.
const UnplacedTime = 5 * time.Second

// WantKind is the reason why a slot needs an offer. Lower kinds are served first.
type WantKind int

// The values of WantKind.
const (
	WantNothing WantKind = iota
	WantResume           // it has stopped its task in order to replace it
	WantFill             // it has no task
	WantSurge            // it starts a task beside the old one
	WantPull             // it pulls the new image before it stops the old task
	WantRoom             // it stops the old task as soon as an offer shows that the new one has room
)

// Want describes the task that a slot waits for.
type Want struct {
	Kind      WantKind
	Version   *Version
	Size      sizing.Size
	Old       *Task // the task to replace; set for WantSurge, WantPull and WantRoom
	Move      bool  // Old must leave its agent
	Elsewhere bool  // for WantPull: another agent than that of Old will do
	WithData  bool  // for WantRoom: a transfer brings the volumes, so their agent does not matter
}

// Fill returns the Want of a slot without a task, for a task of a version.
func (s *Service) Fill(v *Version) Want { return Want{Kind: WantFill, Version: v, Size: s.Size(v)} }

// Wants reports whether the slot waits for an offer.
func (sl *Slot) Wants() bool { return sl.Want.Kind != WantNothing }

// ClearWant ends the slot's wait for an offer.
func (sl *Slot) ClearWant() { sl.Want = Want{} }

// SetWant records what the slot waits for, and asks for offers if that is new. A replica with an automatic size that finds no room
// for it makes do with the size of its last task.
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
	if least := sl.LeastSize(w.Version, w.Size); least != w.Size && s.DueOrRequeue(sl.Since.Add(UnplacedTime)) {
		w.Size = least
	}
	if w != sl.Want {
		s.Store.ReviveOffers()
	}
	sl.Want = w
}

// SetAwaitsData records whether a transfer keeps the slot from starting its task. That is no lack of room, so the wait for an
// offer counts only from the end of that time. A slot that was unplaced before stays so.
func (sl *Slot) SetAwaitsData(awaits bool) {
	if sl.awaitsData {
		sl.Since = sl.Service.Store.Now
	}
	sl.awaitsData = awaits && !sl.Unplaced()
}

// sameTask reports whether a wait for other continues the wait for w.
func (w *Want) sameTask(other Want) bool {
	return w.Version.Template == other.Version.Template && (w.Old == nil) == (other.Old == nil)
}

func (s *Service) mayLaunch(w Want) bool {
	if s.Blocked() != "" || w.Version.IsPlaceholder() {
		return false
	}
	return w.Kind == WantPull || !s.awaitsScout(w.Version)
}

// Unplaced reports whether the slot has no task, and has waited so long that there seems to be no room.
func (sl *Slot) Unplaced() bool {
	return sl.Want.Kind == WantFill && sl.Service.DueOrRequeue(sl.Since.Add(UnplacedTime))
}

// NoteWants records in Store.Wanting whether a slot of the service waits for an offer.
func (s *Service) NoteWants() {
	if slices.ContainsFunc(s.Slots, (*Slot).Wants) {
		s.Store.Wanting[s] = true
	} else {
		delete(s.Store.Wanting, s)
	}
}

// WantingServices returns the members of Wanting that belong to a project, sorted.
func (st *Store) WantingServices() (all []*Service) {
	for s := range st.Wanting {
		if s.Parent != st.OneOffs {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, CompareServices)
	return all
}

// impatient is the value of Service.patience after that time.
var impatient = time.Unix(0, 0)

// Patient reports whether the service's replicas may still pass up an offer for a better agent.
func (s *Service) Patient() bool { return s.patience != impatient }

// PassUpOffers lets the service be patient for d, unless its wait has begun already.
func (s *Service) PassUpOffers(d time.Duration) {
	if s.patience.IsZero() {
		s.patience = s.Store.Now.Add(d)
		s.RequeueAt(s.patience)
	}
}

// ExpirePatience asks for the declined offers again, once the time from PassUpOffers is over.
func (s *Service) ExpirePatience() {
	if !s.patience.IsZero() && s.Patient() && s.DueOrRequeue(s.patience) {
		s.patience = impatient
		s.Store.ReviveOffers()
	}
}
