package placement

import (
	"cmp"
	"slices"

	"mezzo/orchestrator/core/state"
)

// BorrowingHint returns what the user of a waiting job should know about borrowing, or "". For a job that is not preemptible, that
// is the setting that would start it on idle capacity now. For a preemptible job, it is the reason why it does not borrow.
func (p *Placer) BorrowingHint(sl *state.Slot) string {
	v, job := sl.Want.Version, sl.Service.OneOff
	if !sl.Wants() || v.Spec.Job == nil || p.store.Budget.Spent() {
		return ""
	}
	if v.Preemptible() {
		return p.whyNotBorrowing(sl)
	}
	const idle = "idle capacity could start it now: "
	switch {
	case v.Unborrowable() != "" || job != nil && job.PullOnly || !p.couldBorrow(sl):
		return ""
	case job == nil:
		return idle + "set `x-mezzo.preemptible: true`"
	case job.Entry.Managed:
		return idle + "give its pod the annotation `mezzo/preemptible: \"true\"`"
	case job.Attached:
		return idle + "run it with --preemptible"
	}
	return idle + "`mezzo queue change --preemptible " + cmp.Or(job.Entry.Array, sl.Service.Name) + "`"
}

func (p *Placer) whyNotBorrowing(sl *state.Slot) string {
	switch need := sl.Want.Version.Unborrowable(); {
	case need != "":
		return "it can't borrow, because it needs " + need
	case p.store.Cluster.Largest.Get(state.RevocableMem) == 0:
		return "it can't borrow, because no agent has idle memory, or their oversubscription is off"
	case sl.Want.Borrowing == state.BorrowsAgain && !p.MayBorrow(sl):
		return "it was preempted, so it waits for a reservation"
	case p.waitsForOldBorrower(sl):
		return "it would preempt a job of its team that has borrowed for over an hour; with --preemptible=false it starts anyway"
	case !p.couldBorrow(sl):
		return "no agent has enough idle capacity for its team to borrow"
	}
	return ""
}

// waitsForOldBorrower reports whether a suitable agent seems to have a reservation for the job, which the job leaves to an old borrower.
func (p *Placer) waitsForOldBorrower(sl *state.Slot) bool {
	needs, spares := sl.Want.Version.Needs(sl.Want.Size), p.sparing(sl)
	return slices.ContainsFunc(p.store.Cluster.Sorted(), func(n *state.Node) bool {
		p.store.Budget.Add(1)
		if !n.TakesTasks() || !p.seemsUnreserved(n, needs) {
			return false
		}
		p.store.Budget.Add(len(n.Tasks))
		return !n.Spares(spares, needs) && !p.Check(sl, sl.Want, n).Rejects()
	})
}

// couldBorrow reports whether a suitable agent has recently offered enough revocable resources for what a slot wants.
func (p *Placer) couldBorrow(sl *state.Slot) bool {
	k, w := &p.store.Cluster, sl.Want.Borrowed()
	needs := w.Version.Needs(w.Size)
	return k.Largest.Contains(needs) && slices.ContainsFunc(k.Sorted(), func(n *state.Node) bool {
		p.store.Budget.Add(1)
		return n.TakesTasks() && n.WouldLend(needs, p.store.Now) && !p.Check(sl, w, n).Rejects()
	})
}

// WithHint appends a result of BorrowingHint to a message.
func WithHint(message, hint string) string {
	if hint == "" {
		return message
	}
	return message + "; " + hint
}
