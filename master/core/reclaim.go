package core

import (
	"time"

	"mezzo/allocator/reclaim"
	"mezzo/api/ids"
	"mezzo/api/resources"
	"mezzo/api/resources/quota"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
)

// reclaimer lends idle guarantees and takes them back. Package allocator/reclaim explains the idea and makes
// the decisions. The reclaimer collects their input and carries them out, in rounds:
//
//	reclaim.go   a round, and how much of each guarantee is lent
//	census.go    the tasks of all agents, as package reclaim sees them
//	loan.go      offers of resources that borrowers still use
//	deferred.go  launches that wait for these resources
//	preempt.go   inverse offers to the borrowers, and kills
//
// Only the quotas are saved. A new leader finds the borrowed tasks again from what the agents report, and
// treats a deferred launch like any other that has not reached its agent.
type reclaimer struct {
	c *Core

	// owners has every role with a guarantee, provided that some role lends; otherwise it is empty.
	// A role that does not lend is an owner too, because loans can take the room that was kept for it.
	owners map[string]*owner
	// deferred has the launches that wait on each agent, the oldest first. It has no empty lists.
	deferred map[ids.AgentID][]*deferredLaunch
	// freed are agents with deferred launches on which resources were released in this Step.
	freed map[ids.AgentID]bool
	// victims are the tasks that the last round chose, and those that were killed and have not ended.
	victims map[victimKey]*victim
	// notices are the inverse offers for the victims. unanswered indexes those with an outstanding offer.
	notices    map[noticeKey]*notice
	unanswered map[ids.OfferID]*notice

	timer *timers.Timer // sets due; nil if no round is planned
	due   bool          // a round runs as soon as the allocator has offered what is free
}

// owner is a role with a guarantee.
type owner struct {
	quota.Quota
	reclaim.History
	offered map[ids.AgentID]time.Time // see reclaim.Owner.Offered
}

const (
	// minRoundPause is the shortest time between two rounds.
	minRoundPause = 100 * time.Millisecond
	// roundPausePerItem lengthens the pause for each task that a round has looked at, and for each agent
	// that it has looked at for an owner. That keeps rounds to a small part of the master's time.
	roundPausePerItem = 30 * time.Microsecond
)

func newReclaimer(c *Core) *reclaimer {
	return &reclaimer{c: c, deferred: map[ids.AgentID][]*deferredLaunch{}, freed: map[ids.AgentID]bool{}}
}

// configure applies the current quotas. A new leader passes true: it does not know what the roles have
// used, so it lends nothing during their first grace period.
func (r *reclaimer) configure(newLeader bool) {
	quotas := r.c.policy.Quotas()
	var shortest time.Duration
	for _, q := range quotas {
		if q.Lend && (shortest == 0 || q.ReclaimAfter < shortest) {
			shortest = q.ReclaimAfter
		}
	}
	before := r.owners
	r.owners = map[string]*owner{}
	for _, q := range quotas {
		if shortest == 0 || len(q.Guarantee) == 0 {
			r.c.alloc.Keep(q.Role, q.Guarantee)
			continue
		}
		o := before[q.Role]
		if o == nil {
			o = &owner{}
		}
		o.Quota = q.Quota
		o.Grace = shortest
		if q.Lend {
			o.Grace = q.ReclaimAfter
		}
		if newLeader {
			o.Use(r.c.now, q.Guarantee)
		}
		r.owners[q.Role] = o
	}
	if len(r.owners)+len(before)+len(r.deferred) > 0 {
		for _, o := range r.c.offers.All() {
			if o.Owner != "" {
				r.c.rescind(o)
			}
		}
		r.dropUnguaranteed()
		r.keep(r.tally())
		r.planRound(0)
	}
}

// tick runs a round if one is due. It waits for the allocator, so that no loan offer stands in for resources
// that are free.
func (r *reclaimer) tick() {
	if !r.due || r.c.cycle.IsRequested() || r.c.waitsForAgents() || r.c.start.restored {
		return
	}
	r.due = false
	t := r.tally()
	wanting := r.wanting(t)
	items := 0
	if len(wanting)+len(r.deferred)+len(r.victims)+len(t.loans) > 0 {
		s := r.takeCensus(t)
		items = len(s.units) + len(wanting)*len(s.agents)
		if r.preempt(s) { // it has dropped a launch, so the census is out of date
			r.planRound(0)
			return
		}
		r.offerLoans(s, t, wanting)
	}
	r.keep(t)
	r.planRound(items)
}

// planRound sets the timer for the next round, after one that has looked at that many items.
func (r *reclaimer) planRound(items int) {
	r.c.timers.Stop(r.timer)
	r.timer = nil
	if len(r.owners)+len(r.deferred)+len(r.victims)+len(r.notices) == 0 {
		return
	}
	pause := max(minRoundPause, time.Duration(items)*roundPausePerItem)
	for _, launches := range r.deferred {
		for _, d := range launches {
			if wait := d.Kill.Sub(r.c.now); wait > 0 {
				pause = min(pause, max(wait, minRoundPause))
			}
		}
	}
	r.timer = r.c.timers.After(r.c.now, pause, func() { r.due = true })
}

// keep sets how much the allocator holds back for each owner: its guarantee, or what it has recently used
// if it lends. Its victims come on top of that, so that it can replace tasks that end meanwhile.
func (r *reclaimer) keep(t *tally) {
	doomed := roleSums{}
	for _, v := range r.victims {
		doomed.add(v.role, v.amount)
	}
	for _, role := range sorted.Keys(r.owners) {
		o := r.owners[role]
		kept := o.Guarantee
		if o.Lend {
			o.Use(r.c.now, t.used(role))
			kept = reclaim.Least(o.Kept(r.c.now), o.Guarantee)
		}
		if r.c.alloc.Keep(role, kept.Add(reclaim.Only(doomed[role], o.Guarantee))) {
			r.c.cycle.RequestAll(r.c.now)
		}
	}
}

// describe fills in what the roles lend, borrow and wait for.
func (r *reclaimer) describe(views []QuotaView) {
	if len(r.owners) == 0 {
		return
	}
	t, ledger := r.tally(), r.c.alloc.Quotas()
	waiting := roleSums{}
	for _, launches := range r.deferred {
		for _, d := range launches {
			waiting.add(d.role, d.amount)
		}
	}
	// Nothing records which loan is whose. So the lenders share what is missing in proportion to what they leave idle.
	var idle resources.Quantities
	for role := range r.owners {
		idle = idle.Add(t.lendable(role))
	}
	missing := reclaim.Least(idle, idle.Add(ledger.Unsatisfied("")).Minus(t.unused()))
	for i := range views {
		v := &views[i]
		v.Reclaiming = waiting[v.Role]
		v.Borrowed = reclaim.Only(t.used(v.Role), v.Guarantee).Minus(v.Guarantee)
		for _, q := range t.lendable(v.Role) {
			if part := resources.Scalar(float64(q.Amount) * missing.Get(q.Name).Float() / idle.Get(q.Name).Float()); part > 0 {
				v.Lent = append(v.Lent, resources.Quantity{Name: q.Name, Amount: part})
			}
		}
	}
}
