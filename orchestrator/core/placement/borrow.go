package placement

import (
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/resources"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

// chooseOrBorrow returns an offered agent for what the slot wants, and the size of the task there. The agent is nil if there is
// none. A job that may borrow tries three choices, each on all offered agents, so it starts no later than any other job would:
//
//  1. a reservation that causes no preemption
//  2. borrowed CPUs and memory
//  3. any reservation, except one that would displace an old borrower of its own team; see sparing
func (x *search) chooseOrBorrow(sl *state.Slot) (*state.Node, sizing.Size) {
	mayGrow, w := x.turns.mayGrow(sl), sl.Want
	if w.Borrowing == state.NoBorrowing {
		n := x.choose(sl, w, mayGrow)
		if n == nil && w.Size.Lent != sizing.Reserved {
			x.reviveIfSplit(w)
		}
		return n, w.Size
	}
	gentle := w
	gentle.Spares = state.SparesAll
	if n := x.choose(sl, gentle, mayGrow); n != nil {
		return n, w.Size
	}
	if n := x.choose(sl, w.Borrowed(), mayGrow); n != nil && x.MayBorrow(sl) && !x.awaitsReservation(sl) {
		return n, w.Borrowed().Size
	}
	w.Spares = x.sparing(sl)
	n := x.choose(sl, w, mayGrow)
	if n == nil && w.Version.Spec.Task.Size.DiskMB > 0 {
		x.reviveIfSplit(w.Borrowed())
	}
	return n, w.Size
}

// maxSparing limits how long a job waits for its team's old borrowers, which may never end.
const maxSparing = 24 * time.Hour

// sparing returns the borrowers that a preemptible job leaves alone even if it has to wait for that. A job that has been preempted
// itself, or has waited for maxSparing, takes any reservation.
func (p *Placer) sparing(sl *state.Slot) state.Sparing {
	if sl.Want.Borrowing == state.MayBorrow && p.store.Now.Sub(sl.Since) < maxSparing {
		return state.SparesOld
	}
	return state.SparesNone
}

// reviveIfSplit asks for new offers for a borrower that also needs regular resources, such as disk space, if an agent has offered
// the two kinds at different times. Their refusals would otherwise keep ending at different times.
func (p *Placer) reviveIfSplit(w state.Want) {
	needs := w.Version.Needs(w.Size)
	mixed := slices.ContainsFunc(needs, func(q resources.Quantity) bool { return !strings.HasPrefix(q.Name, state.RevocablePrefix) })
	if mixed && slices.ContainsFunc(p.store.Cluster.Offered, func(n *state.Node) bool { return p.store.NeedsRevive(n, needs) }) {
		p.store.ReviveOffers()
	}
}

// awaitsReservation reports whether a job should decline revocable resources, because a reservation seems to be free but is not on
// offer. The master allocates the two kinds independently, so the regular resources may be on offer to another team just now, or
// this team may have declined them earlier.
//
// The capacity may also be held for someone else. So only a job that has just begun to wait does so, for at most PatienceTime. A
// job that could take any reservation now does not wait at all, because it must not start later than other jobs would.
func (p *Placer) awaitsReservation(sl *state.Slot) bool {
	st, w := p.store, sl.Want
	needs := w.Version.Needs(w.Size)
	suits := func(n *state.Node) bool { return n.TakesTasks() && !p.Check(sl, w, n).Rejects() }
	offered := slices.ContainsFunc(st.Cluster.Offered, func(n *state.Node) bool { return n.Offers(needs) && suits(n) })
	if offered || st.Cluster.OverQuota(needs) != "" {
		return false
	}
	until := sl.Since.Add(PatienceTime)
	for _, n := range st.Cluster.Sorted() {
		refused := st.NeedsRevive(n, needs)
		switch {
		case !refused && !st.Now.Before(until):
		case !p.seemsUnreserved(n, needs) || !n.SparesBorrowers(needs) || !suits(n):
		case refused:
			st.ReviveOffers()
			return true
		default:
			st.ReviveOffersAt(until)
			return true
		}
	}
	return false
}

// seemsUnreserved reports whether the tasks of all teams leave needs free on an agent. The other teams' usage may be seconds old.
func (p *Placer) seemsUnreserved(n *state.Node, needs resources.Quantities) bool {
	allocated := p.store.Cluster.Allocated[n.ID]
	return !slices.ContainsFunc(needs, func(q resources.Quantity) bool {
		return q.Amount > n.Total.Get(q.Name)-n.Others.Get(q.Name)-max(n.Used.Get(q.Name), allocated.Get(q.Name))
	})
}

// MayBorrow reports whether the job of a slot may borrow for the task that it wants.
func (p *Placer) MayBorrow(sl *state.Slot) bool {
	b := sl.Want.Borrowing
	return b == state.MayBorrow || b == state.BorrowsAgain && (sl.Unreservable || !p.couldReserve(sl))
}

// couldReserve reports whether the slot's task would get a reservation once enough jobs have ended. It would not if services and
// other roles' reservations leave too little of each suitable agent, or the team's services leave too little of its limit.
// Only the master knows the services of other teams; see Slot.Unreservable.
func (p *Placer) couldReserve(sl *state.Slot) bool {
	k, w := &p.store.Cluster, sl.Want
	needs := w.Version.Needs(w.Size)
	return !p.exceedsLimit(needs) && slices.ContainsFunc(k.Sorted(), func(n *state.Node) bool {
		if !n.Listed && n.State != state.Unlisted { // Its size is unknown, as just after a failover, so only the master can say no.
			return true
		}
		left := n.Total.Minus(n.Others)
		return n.State == state.Active && left.Contains(needs) && left.Minus(usedByServices(n)).Contains(needs) && !p.Check(sl, w, n).Rejects()
	})
}

// exceedsLimit reports whether the team's limit has no space for needs beside the team's services.
func (p *Placer) exceedsLimit(needs resources.Quantities) bool {
	k := &p.store.Cluster
	if len(k.Quota.Limit) == 0 {
		return false
	}
	all := needs
	for _, n := range k.Sorted() {
		all = all.Add(usedByServices(n))
	}
	return slices.ContainsFunc(needs, func(q resources.Quantity) bool {
		limit, limited := k.Quota.Limit[q.Name]
		return limited && all.Get(q.Name) > limit
	})
}

// usedByServices returns what the team's services have reserved on an agent.
func usedByServices(n *state.Node) (sum resources.Quantities) {
	for t := range n.Tasks {
		if t.Version.Spec.Job == nil {
			sum = sum.Add(t.Needs)
		}
	}
	return sum
}
