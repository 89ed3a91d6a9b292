package placement

import (
	"cmp"
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

// BorrowingHint returns how the user of a waiting slot could end the wait by a choice between preemptible and ordinary jobs, or "".
//
//   - For an ordinary job, that is the setting that would start it on idle capacity now.
//   - For a preemptible job, it is the setting that gets it a reservation.
//   - For a service, it names the ordinary jobs in its way.
func (p *Placer) BorrowingHint(sl *state.Slot) string {
	v, job := sl.Want.Version, sl.Service.OneOff
	switch {
	case !sl.Wants() || p.store.Budget.Spent():
		return ""
	case v.Spec.Job == nil:
		return p.jobsInTheWay(sl)
	case v.Preemptible():
		return p.whyNotBorrowing(sl)
	case v.Unborrowable() != "" || job != nil && job.PullOnly || !p.couldBorrow(sl):
		return ""
	}
	return "idle capacity could start it now: " + HowToChoose(sl.Service, true)
}

// HowToChoose returns the command or the setting that makes a job preemptible, or ordinary.
func HowToChoose(s *state.Service, preemptible bool) string {
	job, flag := s.OneOff, "--preemptible"
	if !preemptible {
		flag += "=false"
	}
	switch {
	case job == nil:
		return fmt.Sprintf("set `x-mezzo.preemptible: %t`", preemptible)
	case job.Entry.Managed:
		return fmt.Sprintf("give its pod the annotation `mezzo/preemptible: \"%t\"`", preemptible)
	case job.Attached:
		return "run it with " + flag
	}
	return "`mezzo queue change " + flag + " " + cmp.Or(job.Entry.Array, s.Name) + "`"
}

// whyNotBorrowing is BorrowingHint for a preemptible job.
func (p *Placer) whyNotBorrowing(sl *state.Slot) string {
	why := "a preemptible job runs only on idle capacity"
	switch {
	case p.couldBorrow(sl):
		return ""
	case sl.Preempted > 0 && sl.Service.OneOff == nil: // The queue shows the count of a one-off job.
		why = "it was preempted " + api.Times(sl.Preempted) + ", and waits for idle capacity"
	}
	return why + "; to make it ordinary: " + HowToChoose(sl.Service, false)
}

// couldBorrow reports whether a suitable agent has recently offered enough revocable resources for what a slot wants.
func (p *Placer) couldBorrow(sl *state.Slot) bool {
	k, s, w := &p.store.Cluster, sl.Service, sl.Want
	if !w.Size.Borrows() && s.LearnsSize(w.Version) {
		w.Size = p.store.JobSizes.AsBorrower(s, w.Version)
	}
	w.Size.Lent = sizing.Borrowed
	learned, stated := w.Version.Needs(w.Size), w.Version.Needs(withStatedSize(w).Size)
	return k.Largest.Contains(learned) && slices.ContainsFunc(k.Sorted(), func(n *state.Node) bool {
		p.store.Budget.Add(1)
		needs := learned
		if n.StatedSizesOnly {
			needs = stated
		}
		return n.TakesTasks() && n.WouldLend(needs, p.store.Now) && n.HasPlace(w.Size) && !p.Check(sl, w, n).Rejects()
	})
}

// jobsInTheWay names the team's ordinary jobs on the first agent that would take a replica without them. It returns "" if there is
// no such agent, or if some agent has the capacity already.
func (p *Placer) jobsInTheWay(sl *state.Slot) string {
	w := sl.Want
	if w.Size.Borrows() || w.Kind == state.WantPull || p.store.Now.Sub(sl.Since) < PatienceTime {
		return ""
	}
	var names []string
	for _, n := range p.store.Cluster.Sorted() {
		p.store.Budget.Add(1 + len(n.Tasks))
		if p.store.Budget.Spent() || !n.TakesTasks() || p.Check(sl, w, n).Rejects() {
			continue
		}
		needs, free := n.Charge(w.Version.Needs(w.Size)), n.Free
		if n.OfferedAt.Before(sl.Since) { // The master has had nothing to offer since the wait began.
			free = nil
		}
		if free.Contains(needs) {
			return ""
		}
		var here []string
		for t := range n.Tasks {
			if t.Version.Spec.Job != nil && !t.Borrows() {
				free, here = free.Add(t.Needs), append(here, jobName(t.Service()))
			}
		}
		if names == nil && free.Contains(needs) {
			names = here
		}
	}
	if len(names) == 0 {
		return ""
	}
	return api.BehindJobs(names)
}

// jobName returns the name by which commands find a job, or its array.
func jobName(s *state.Service) string {
	if s.OneOff == nil {
		return s.Title()
	}
	return cmp.Or(s.OneOff.Entry.Array, s.Name)
}

// WithHint appends a result of BorrowingHint to a message.
func WithHint(message, hint string) string {
	if hint == "" {
		return message
	}
	return message + "; " + hint
}
