package batch

import (
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/resources"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

// passableFor is how long a job waits before it gathers room because younger jobs pass it.
const passableFor = 20 * time.Second

// UseOffers gives the ordinary offers to the jobs.
func (q *Queue) UseOffers() { q.place(func(*job) bool { return true }) }

// place gives the offers to the eligible jobs, in their order. A job may pass one of the same priority that does not fit. That one then
// asks for room as a gang of one, so the allocator's rules for holds apply to it.
func (q *Queue) place(eligible func(*job) bool) {
	var unplaced []*job // all have the same priority
	passed := 0         // how many of them a later job has passed
	room := reservation{queue: q, eligible: eligible}
	tried := attempts{}
	for _, o := range q.jobs {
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
func (o *job) wantsRoom() bool { return o.Store.Wanting[o.Service] && !o.array().Full() }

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
	o.keepsRoom = false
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
}

// keepFor withholds the offers of each agent on which a job will fit once the tenant's other jobs there have ended.
// Their workers come first. An ordinary job keeps only regular resources, and a preemptible job only revocable ones.
func (r *reservation) keepFor(o *job) {
	q, sl := r.queue, o.Slots[0]
	if !sl.Wants() {
		return
	}
	kept, borrows := r.agentsFor(sl, sl.Want), sl.Want.Size.Borrows()
	if len(kept) == 0 {
		return
	}
	o.keepsRoom = true
	drivers, tried := q.driversOn(kept), attempts{}
	for _, worker := range q.jobs {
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
	needs := w.Version.Needs(w.Size)
	for _, n := range r.queue.store.Cluster.Offered {
		if len(n.Free) > 0 && n.Free.Add(r.heldOn(n)).Contains(n.Charge(needs)) && !r.queue.placer.Check(sl, w, n).Rejects() {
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
