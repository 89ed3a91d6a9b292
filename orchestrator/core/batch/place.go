package batch

import (
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/resources"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

// passableFor is how long a job waits before it gathers room because younger jobs pass it.
const passableFor = 20 * time.Second

// UseOffers gives the ordinary offers to the jobs.
func (q *Queue) UseOffers() { q.place(func(*job) bool { return true }) }

// place gives the offers to the eligible jobs, in their order. A job may pass one of the same priority that does not fit. That one then
// asks for room as a gang of one, so the allocator's rules for holds apply to it. A preemptible one gets its turn from giveTurn.
func (q *Queue) place(eligible func(*job) bool) {
	var unplaced []*job // all have the same priority
	passed := 0         // how many of them a later job has passed
	room := reservation{queue: q, eligible: eligible}
	tried := attempts{}
	for i := 0; i < len(q.jobs); i++ { // A launch may add the next element.
		o := q.jobs[i]
		if !o.wantsRoom() || !eligible(o) {
			continue
		}
		if len(unplaced) > 0 && unplaced[0].OneOff.Shown.Priority > o.OneOff.Shown.Priority {
			for _, higher := range unplaced {
				room.keepFor(higher)
			}
			unplaced, passed = nil, 0
		}
		switch {
		case !tried.place(o):
		case o.task() == nil:
			unplaced = append(unplaced, o)
			room.giveTurn(o)
		case !o.task().Borrows(): // A borrower takes nothing that an earlier job could reserve.
			for ; passed < len(unplaced); passed++ {
				q.notePassed(unplaced[passed])
			}
		}
	}
}

// notePassed records that a younger job has got room while o has not. The allocator holds nothing for a preemptible job.
func (q *Queue) notePassed(o *job) {
	w := o.Slots[0].Want
	waited := q.store.Now.Sub(o.OneOff.Shown.Submitted) >= passableFor
	if waited && o.Slots[0].Wants() && !w.Size.Borrows() && q.store.Cluster.Largest.Contains(o.Current.Needs(w.Size)) {
		q.gangs.passed[o] = true
	}
}

// wantsRoom reports whether only room keeps a job that is no rank from starting.
func (o *job) wantsRoom() bool {
	return o.Store.Wanting[o.Service] && !o.array().Full() && !o.crowded()
}

// attempts has the kinds of jobs that have not fitted into the present offers. One search answers for all elements of an array, and for
// equal tasks that may run anywhere. A kind with only a size says that no offer has that many CPUs and that much memory, which answers
// for a full queue of different jobs in a few searches.
type attempts map[jobKind]bool

type jobKind struct {
	hash, array string
	retried     bool // its own usage counts, so its next size may differ from that of the others
	size        sizing.Size
	user        string // a learned size depends on it
	avoidance   placement.Avoidance
}

// place launches a job if it fits, and reports whether it has searched.
func (tried attempts) place(o *job) bool {
	w := &o.Slots[0].Want
	least := jobKind{size: o.leastSize()}
	// A job with volumes may also use capacity that is kept for them.
	if tried[least] && len(o.Current.Volumes) == 0 {
		return true
	}
	k := jobKind{o.Current.Hash, o.OneOff.Entry.Array, o.OneOff.Shown.Retried > 0, w.Size, o.Current.User, placement.AvoidanceOf(o.Slots[0])}
	if tried[k] {
		return false
	}
	o.queue.placer.PlaceNow(o.Service)
	if o.task() == nil {
		tried[k] = k.array != "" || placement.FollowsFromHash(o.Current)
		tried[least] = !slices.ContainsFunc(o.Store.Cluster.Offered, func(n *state.Node) bool { return mayFit(least.size, n.Free) })
		return true
	}
	if o.keepsRoom { // Other jobs may use the rest of that room now.
		o.Store.ReviveOffers()
	}
	o.keepsRoom, o.lender = false, lender{}
	return true
}

// leastSize returns amounts below which no search places the job. An amount that the job does not state is 0.
func (o *job) leastSize() sizing.Size {
	asked := &o.Current.Spec.Task.Size
	least := sizing.Size{CPUMilli: asked.CPUMilli, MemMB: asked.MemMB, Lent: o.Current.Lent()}
	if least.Borrows() {
		learned := o.Size(o.Current)
		least.CPUMilli, least.MemMB = min(least.CPUMilli, learned.CPUMilli), min(least.MemMB, learned.MemMB)
	}
	return least
}

// mayFit reports whether free contains enough CPUs and enough memory for a size.
func mayFit(size sizing.Size, free resources.Quantities) bool {
	cpuMilli, memMB := state.AmountsFor(size, free)
	return cpuMilli >= size.CPUMilli && memMB >= size.MemMB
}

// driversOn returns the IDs of the one-off jobs' tasks on some agents, and those of their drivers. A worker of one of them must pass
// a job that waits for these agents, or each would wait for the other. The elements of an array end without their driver.
func (q *Queue) driversOn(nodes []*state.Node) map[string]bool {
	drivers := map[string]bool{}
	for _, n := range nodes {
		for t := range n.Tasks {
			if r := t.Service().OneOff; r != nil {
				drivers[t.ID] = true
				if driver := q.store.Tasks[r.Entry.Driver]; driver != nil && driver.Service().OneOff != nil && r.Entry.Array == "" {
					drivers[driver.ID] = true
				}
			}
		}
	}
	return drivers
}

// reservation withholds offers from jobs of lower priority, which could otherwise starve a large job.
type reservation struct {
	queue    *Queue
	eligible func(*job) bool                      // may use the offers
	held     map[*state.Node]resources.Quantities // by the tenant's one-off jobs; filled on demand

	turnGiven bool             // giveTurn has found its job
	examined  map[jobKind]bool // the kinds of jobs for which giveTurn has searched
}

// maxExamined limits the searches of reservation.giveTurn in one Flush.
const maxExamined = 16

// lender is the agent whose idle capacity a preemptible job gathers. The core holds no offers, so it must remember that choice.
type lender struct {
	node      *state.Node // nil if there is none
	offeredAt time.Time   // when its revocable resources were last on offer
}

// giveTurn withholds the revocable offers of one agent for the first preemptible job that has waited for passableFor, and that will
// fit there once the tenant's borrowers have ended. Smaller preemptible jobs would otherwise pass it forever. No other task waits for that.
func (r *reservation) giveTurn(o *job) {
	store, sl := r.queue.store, o.Slots[0]
	if r.turnGiven || !sl.Wants() || !sl.Want.Size.Borrows() || store.Now.Sub(o.OneOff.Shown.Submitted) < passableFor {
		return
	}
	// While a job waits, the master repeats a declined offer after effect.RefuseFor.
	if n := o.lender.node; n != nil && !lends(n) && store.Now.Sub(o.lender.offeredAt) < effect.RefuseFor+state.UnplacedTime {
		r.turnGiven = true
		return
	}
	k := jobKind{hash: o.Current.Hash, size: sl.Want.Size}
	if r.examined[k] || len(r.examined) == maxExamined {
		return
	}
	if r.examined == nil {
		r.examined = map[jobKind]bool{}
	}
	r.examined[k] = true
	n := r.lenderFor(o)
	if o.lender.node != nil && o.lender.node != n { // The other jobs have declined what was kept there.
		store.ReviveOffers()
	}
	if o.lender = (lender{n, store.Now}); n != nil {
		r.turnGiven = true
		r.keep(o, []*state.Node{n})
	}
}

// lends reports whether revocable resources are left in an agent's present offers.
func lends(n *state.Node) bool {
	return n.HasOffers() && n.Free.Get(state.RevocableCPUs)+n.Free.Get(state.RevocableMem) > 0
}

// lenderFor returns an offered agent on which a preemptible job will fit once the tenant's borrowers there have ended, or nil. It
// prefers the job's earlier choice, and then the agent with the most idle memory.
func (r *reservation) lenderFor(o *job) (best *state.Node) {
	q, sl := r.queue, o.Slots[0]
	for _, n := range q.store.Cluster.Offered {
		better := best == nil || n.Free.Get(state.RevocableMem) > best.Free.Get(state.RevocableMem)
		if !lends(n) || !better && n != o.lender.node {
			continue
		}
		var ending resources.Quantities
		for t := range n.Tasks {
			if t.Service().OneOff != nil && t.Borrows() && !q.Sizes.Endless(t) {
				ending = ending.Add(t.Needs)
			}
		}
		if len(ending) == 0 || !n.Free.Add(ending).Contains(placement.NeedsOn(n, sl.Want)) || q.placer.Check(sl, sl.Want, n).Rejects() {
			continue
		}
		if best = n; n == o.lender.node {
			break
		}
	}
	return best
}

// keepFor withholds the offers of each agent on which a job will fit once the tenant's other jobs there have ended.
func (r *reservation) keepFor(o *job) {
	if sl := o.Slots[0]; sl.Wants() {
		r.keep(o, r.agentsFor(sl, sl.Want))
	}
}

// keep withholds the offers of some agents for a job. The workers of the jobs there come first. An ordinary job keeps only regular
// resources, and a preemptible job only revocable ones.
func (r *reservation) keep(o *job, kept []*state.Node) {
	q, borrows := r.queue, o.Slots[0].Want.Size.Borrows()
	if len(kept) == 0 {
		return
	}
	o.keepsRoom = true
	drivers, tried := q.driversOn(kept), attempts{}
	for i := 0; i < len(q.jobs); i++ {
		worker := q.jobs[i]
		if drivers[worker.OneOff.Entry.Driver] && worker.task() == nil && worker.wantsRoom() && r.eligible(worker) {
			tried.place(worker)
		}
	}
	for _, n := range kept {
		n.Take(slices.DeleteFunc(slices.Clone(n.Free), func(free resources.Quantity) bool {
			return strings.HasPrefix(free.Name, state.RevocablePrefix) != borrows
		}))
	}
}

// agentsFor returns the offered agents on which a slot could have w if the tenant had no other one-off job there.
func (r *reservation) agentsFor(sl *state.Slot, w state.Want) (agents []*state.Node) {
	for _, n := range r.queue.store.Cluster.Offered {
		if len(n.Free) > 0 && n.Free.Add(r.heldOn(n)).Contains(placement.NeedsOn(n, w)) && !r.queue.placer.Check(sl, w, n).Rejects() {
			agents = append(agents, n)
		}
	}
	return agents
}

func (r *reservation) heldOn(n *state.Node) resources.Quantities {
	held, known := r.held[n]
	if known {
		return held
	}
	for t := range n.Tasks {
		if t.Service().OneOff != nil {
			held = held.Add(t.Needs)
		}
	}
	if r.held == nil {
		r.held = map[*state.Node]resources.Quantities{}
	}
	r.held[n] = held
	return held
}
