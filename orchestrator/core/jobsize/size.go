package jobsize

import (
	"cmp"
	"strings"
	"time"

	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

// estimateOf returns what the history and the running tasks say about a kind, which may be nil.
func estimateOf(k *kind) (e sizing.JobEstimate) {
	if k == nil {
		return e
	}
	e = k.estimate
	e.CPUMilli = cmp.Or(e.CPUMilli, k.running.cpuMilli)
	if k.running.endless { // Jobs that wait for their peers to end would wait forever, so as many as possible must fit.
		e.PeakMB, e.CPUMilli, e.Exact = k.running.peakMB, sizing.DefaultCPUMilli, true
	}
	return e
}

// hasTasks reports whether a job of the kind runs or starts. k may be nil.
func (k *kind) hasTasks() bool {
	if k != nil {
		for t := range k.tasks {
			if !t.Lost() {
				return true
			}
		}
	}
	return false
}

// guessMB returns the memory that a job reserves to be safe. The first job of a kind needs no guess, so a single job starts as
// easily as a service does. Neither does a single job without a name, because a user who repeats a command expects it to start.
func guessMB(k *kind, s *state.Service, b sizing.Bounds) int64 {
	unnamed := s.OneOff != nil && s.OneOff.Entry.Array == "" && strings.HasPrefix(s.SizeKey, commandPrefix)
	if !k.hasTasks() || s.Profile.WarmedUp() || unnamed {
		return 0
	}
	return k.estimate.GuessMB(b) >> k.recentFailures(s.Store.Now)
}

// Size implements state.JobSizes, as do the next methods.
func (l *Learner) Size(s *state.Service, v *state.Version) sizing.Size {
	return l.choose(s, v, v.Lent(), false /* guesses */)
}

func (l *Learner) Next(s *state.Service, v *state.Version) sizing.Size {
	return l.choose(s, v, v.Lent(), true /* guesses */)
}

func (l *Learner) AsBorrower(s *state.Service, v *state.Version) sizing.Size {
	return l.choose(s, v, sizing.Borrowed, true /* guesses */)
}

func (l *Learner) Knows(s *state.Service, v *state.Version) bool {
	return v.Preemptible() && (l.kinds[keyOf(s, v)].isMeasured() || s.Profile.HasGrown())
}

// isMeasured reports whether a job of the kind has succeeded, or has stopped growing. k may be nil.
func (k *kind) isMeasured() bool { return k != nil && k.estimate.Confidence > 0 }

// choose returns the size of a job's next task. An ordinary job gets the amounts that it states. A preemptible job borrows only what
// it is expected to use, and keeps the limits that follow from what it states.
func (l *Learner) choose(s *state.Service, v *state.Version, lent sizing.Lent, guesses bool) sizing.Size {
	k, b := l.kindOf(s, v), s.SizeBounds()
	var guess int64
	if guesses {
		guess = guessMB(k, s, b)
	}
	size := s.Profile.ChooseForJob(v.Spec, b, estimateOf(k), guess)
	if size.Lent = lent; !size.Borrows() {
		return size
	}
	if l.kinds[keyOf(s, v)].isMeasured() {
		e := k.estimate
		e.CPUMilli = cmp.Or(e.CPUMilli, k.running.cpuMilli)
		size = s.Profile.Expected(v.Spec, size, e, guess)
	}
	return s.Profile.Regrown(size, b)
}

// Follow lowers a reservation to what a new job of the kind would get, which frees the guess. It raises the memory only if the task
// itself exceeds it, so that one large task does not resize all its peers.
func (l *Learner) Follow(t *state.Task) sizing.Size {
	s, to := t.Service(), t.Size
	k := l.kindOf(s, t.Version)
	if k == nil || k.tasks[t] == nil || s.IsRank {
		return to
	}
	next, asked := l.Next(s, t.Version), &t.Version.Spec.Task.Size
	if k.running.endless && asked.CPUMilli+asked.Cores() == 0 {
		to.CPUMilli = min(to.CPUMilli, next.CPUMilli)
	}
	switch peakMB := k.tasks[t].peakMB; {
	case asked.MemMB != 0:
	case peakMB > float64(to.MemMB) && !t.Borrows(): // A borrower counts with its usage anyway.
		to.MemMB = max(to.MemMB, min(sizing.WithHeadroom(peakMB), next.MemMB, cmp.Or(to.MemLimitMB, next.MemMB)))
	case len(k.tasks) == 1: // A job that runs alone gains little from less than the default.
		to.MemMB = min(to.MemMB, max(next.MemMB, sizing.DefaultMemMB))
	default:
		to.MemMB = min(to.MemMB, next.MemMB)
	}
	return to
}

// Fit returns the size of Next. If the slot has waited for state.UnplacedTime, and that size will not fit even when the team's
// other jobs have ended, Fit lowers the size to what will fit.
func (l *Learner) Fit(sl *state.Slot, suits func(*state.Node) bool) sizing.Size {
	wanted := l.Next(sl.Service, sl.Want.Version)
	least := l.least(sl.Service, sl.Want.Version, wanted)
	if least == wanted {
		return wanted
	}
	if due := sl.Since.Add(state.UnplacedTime); l.store.Now.Before(due) {
		l.store.ReviveOffersAt(due)
		return wanted
	}
	l.store.ReviveOffersAt(l.store.Now.Add(event.UsageInterval)) // A job in its way may turn out to be endless.
	best := least
	for _, n := range l.store.Cluster.Sorted() {
		size, fits := l.largestOn(n, sl, wanted, least)
		better := cmp.Or(cmp.Compare(size.MemMB, best.MemMB), cmp.Compare(size.CPUMilli, best.CPUMilli)) > 0
		if fits && better && suits(n) {
			best = size
		}
		if best == wanted {
			break
		}
	}
	return best
}

// least returns the smallest size with which a job starts. While other jobs of its kind run, the job rather waits for their end or
// their samples than starts with less memory than they use.
func (l *Learner) least(s *state.Service, v *state.Version, size sizing.Size) sizing.Size {
	asked, k := &v.Spec.Task.Size, l.kindOf(s, v)
	if asked.CPUMilli+asked.Cores() == 0 {
		size.CPUMilli = min(size.CPUMilli, sizing.DefaultCPUMilli)
	}
	if asked.MemMB != 0 { // A borrower may ask for more than it states.
		size.MemMB = min(size.MemMB, asked.MemMB)
		return size
	}
	memMB := int64(sizing.DefaultMemMB)
	if k.hasTasks() {
		memMB = max(memMB, estimateOf(k).PeakMB, guessMB(k, s, s.SizeBounds()))
	}
	size.MemMB = min(size.MemMB, memMB)
	return size
}

// largestOn returns the largest size, up to the wanted one, that an agent will have for a slot once the jobs on it have ended. fits
// is false if that is less than least.
//
// Only the queue of one-off jobs holds capacity for a job that others keep passing. A job of a project therefore waits only for
// its own tasks.
func (l *Learner) largestOn(n *state.Node, sl *state.Slot, wanted, least sizing.Size) (size sizing.Size, fits bool) {
	s, size := sl.Service, wanted
	if !n.TakesTasks() {
		return size, false
	}
	var room resources.Quantities
	if n.HasOffers() {
		room = n.Free
	}
	if f := l.freed[n]; f.counts(n, l.store.Now) {
		room = room.Add(f.needs)
	}
	cpuMilli, memMB := state.AmountsFor(wanted, room)
	for t := range n.Tasks {
		worthWaiting := t.Service() == s || s.OneOff != nil && t.Version.Spec.Job != nil
		if usable := wanted.Borrows() || !t.Borrows(); worthWaiting && usable && !l.Endless(t) {
			cpuMilli += t.Size.CPUMilli
			memMB += t.Size.MemMB
		}
	}
	size.CPUMilli, size.MemMB = min(size.CPUMilli, cpuMilli), min(size.MemMB, memMB)
	return size, size.CPUMilli >= least.CPUMilli && size.MemMB >= least.MemMB
}

// freed is the capacity of the jobs that have just ended on one agent. The master has not offered it again yet.
type freed struct {
	needs resources.Quantities
	at    time.Time // of the latest end
}

func (f freed) counts(n *state.Node, now time.Time) bool {
	return f.at.After(n.OfferedAt) && now.Sub(f.at) < state.UnplacedTime
}

func (l *Learner) noteFreed(t *state.Task) {
	f := l.freed[t.Node]
	if !f.counts(t.Node, l.store.Now) {
		f.needs = nil
	}
	l.freed[t.Node] = freed{f.needs.Add(t.Needs), l.store.Now}
}

// SourceOf tells where the size of a job's next task comes from.
func (l *Learner) SourceOf(s *state.Service, v *state.Version, size sizing.Size) api.SizeSource {
	asked, learned := &v.Spec.Task.Size, s.Size(v)
	if asked.Cores() > 0 {
		size.CPUMilli = learned.CPUMilli
	}
	e := estimateOf(l.kindOf(s, v))
	switch {
	case asked.MemMB != 0 && size.Borrows() && s.Profile.HasGrown():
		return api.SizeRaised
	case size.MemMB < asked.MemMB || size.CPUMilli < asked.CPUMilli && size.Borrows():
		return api.SizeLearned
	case asked.MemMB != 0 && asked.CPUMilli+asked.Cores() != 0:
		return ""
	case size.MemMB > learned.MemMB:
		return api.SizeGuessed
	case size.MemMB < learned.MemMB || size.CPUMilli < learned.CPUMilli:
		return api.SizeReduced
	case asked.MemMB == 0 && s.Profile.HasGrown():
		return api.SizeRaised
	case asked.MemMB == 0 && size.MemMB != sizing.DefaultMemMB && e.PeakMB > 0:
		return api.SizeLearned
	case asked.CPUMilli+asked.Cores() == 0 && size.CPUMilli > sizing.DefaultCPUMilli:
		return api.SizeLearned
	}
	return api.SizeDefault
}
