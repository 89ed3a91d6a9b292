package core

import (
	"fmt"
	"slices"
	"time"

	"mezzo/allocator/reclaim"
	"mezzo/api/errs"
	"mezzo/api/ids"
	"mezzo/api/resources"
	"mezzo/internal/sorted"
	"mezzo/master/offer"
)

// hoardedAfter is how long a borrower may leave an offer unanswered before an owner is offered the same resources.
const hoardedAfter = time.Second

// wanting returns the owners that could use more of their guarantee, and have a gang or a framework that wants offers.
func (r *reclaimer) wanting(t *tally) (list []*reclaim.Owner) {
	wanted, withGangs := r.c.alloc.WantedRoles(), r.c.gangs.Roles()
	for _, role := range sorted.Keys(r.owners) {
		if !wanted[role] && !withGangs[role] {
			continue
		}
		o := &reclaim.Owner{Role: role, Guarantee: r.owners[role].Guarantee}
		o.Lack = o.Guarantee.Minus(r.claimed(t, role))
		if o.CanUse() || withGangs[role] && len(o.Lack) > 0 { // a gang may have gathered all of the memory
			list = append(list, o)
		}
	}
	return list
}

// claimed returns how much of a role's guarantee is used, usefully offered, or kept for roles below it.
func (r *reclaimer) claimed(t *tally, role string) resources.Quantities {
	ledger := r.c.alloc.Quotas()
	return ledger.Consumed(role).Minus(t.scraps[role]).Add(ledger.UnsatisfiedBelow(role))
}

// offerLoans rescinds the loan offers that borrowed tasks no longer back, and makes new ones.
func (r *reclaimer) offerLoans(s *census, t *tally, wanting []*reclaim.Owner) {
	c := r.c
	if r.rescindLoans(s, t) {
		return // the allocator runs first
	}
	for _, o := range wanting {
		state := r.owners[o.Role]
		if !state.MayPreempt(c.now, o.Guarantee, r.chosenFor(o.Role)) {
			continue
		}
		o.Lack = o.Guarantee.Minus(r.claimed(t, o.Role)) // a role below may just have got offers
		o.Offered = map[ids.AgentID]time.Time{}
		agents := make([]reclaim.Agent, 0, len(s.agents))
		excluded := c.alloc.BeginLoanRound(o.Role)
		for _, id := range s.agents {
			if !c.alloc.IsOffered(id) {
				continue
			}
			a := r.viewFor(o.Role, s, c.agents[id])
			a.Excluded = excluded(id)
			agents = append(agents, a)
			o.Spare = o.Spare.Add(a.Total.Minus(a.Taken))
			if at, ok := state.offered[id]; ok {
				o.Offered[id] = at
			}
		}
		o.Spare = o.Spare.Add(c.alloc.Quotas().Unsatisfied(o.Role)).Minus(c.alloc.Quotas().Unsatisfied(""))
		made := c.gangs.OfferLoan(c.now, o, agents)
		if len(made) > 0 {
			c.counts[LoanOffers] += uint64(len(made))
			c.sendOffers(made)
			*t = *r.tally()
			continue
		}
		o.Propose(agents, func(id ids.AgentID, amount resources.Quantities) resources.Quantities {
			if c.now.Sub(o.Offered[id]) < c.cfg.AllocationInterval { // the framework may have declined without a refusal
				return nil
			}
			loan, ok := c.alloc.OfferLoan(c.now, o.Role, id, amount)
			if ok {
				made = append(made, loan)
				o.Offered[id] = c.now
				t.offered.add(loan.Role, reclaim.Amount(loan.Resources)) // or keep would take the offer for use
				t.lentTo.add(loan.Role, reclaim.Amount(loan.Resources))
			}
			return reclaim.Amount(loan.Resources)
		})
		state.offered = o.Offered
		c.counts[LoanOffers] += uint64(len(made))
		c.sendOffers(made)
	}
}

// rescindLoans rescinds loan offers whose owner has got its guarantee elsewhere, or whose agent has too few
// borrowed tasks left. It reports whether there were any.
func (r *reclaimer) rescindLoans(s *census, t *tally) (rescinded bool) {
	slices.SortFunc(t.loans, func(a, b *offer.Offer) int { return offer.Compare(b, a) }) // the newest first
	for _, o := range t.loans {
		amount, guarantee := reclaim.Amount(o.Resources), r.owners[o.Owner].Guarantee
		a := r.viewFor(o.Owner, s, r.c.agents[o.Agent])
		_, borrowed := a.Borrowed(o.Owner)
		// Ordinary offers don't count here. They come and go, and the framework may well decline them.
		if !a.Total.Add(borrowed).Contains(reclaim.Only(a.Taken, amount)) ||
			!guarantee.Contains(reclaim.Only(t.used(o.Owner).Add(t.lentTo[o.Owner]), reclaim.Only(amount, guarantee))) {
			r.c.rescind(o)
			t.offered.remove(o.Role, amount)
			t.lentTo.remove(o.Role, amount)
			rescinded = true
		}
	}
	return rescinded
}

// viewFor describes an agent for one owner.
func (r *reclaimer) viewFor(owner string, s *census, a *agent) reclaim.Agent {
	view := reclaim.Agent{ID: a.ID, Total: reclaim.Amount(a.Total), Tasks: s.byAgent[a.ID], Taken: reclaim.Amount(a.work.Used())}
	for o := range a.offers.All() {
		switch amount := reclaim.Amount(o.Resources); {
		case !r.offerYields(o, owner):
			view.Taken = view.Taken.Add(amount)
		case r.c.now.Sub(o.CreatedAt) >= hoardedAfter: // also if it can't run a task: it keeps others from running
			view.Hoarded = view.Hoarded.Add(amount)
		}
	}
	switch h := r.c.gangs.HoldOn(a.ID); { // A gang's hold is like an offer that was never answered.
	case len(h.Held) == 0:
	case r.offerYields(&offer.Offer{Role: h.Role, Resources: h.Held.Resources()}, owner):
		view.Hoarded = view.Hoarded.Add(h.Held)
	default:
		view.Taken = view.Taken.Add(h.Held)
	}
	return view
}

// offerYields reports whether a launch of owner may displace an offer to another role. It may if the offer
// can't run a task, or if it has been unanswered for a while and exceeds that role's guarantee.
func (r *reclaimer) offerYields(o *offer.Offer, owner string) bool {
	if o.Owner != "" || resources.Within(o.Role, owner) {
		return false
	}
	if !reclaim.Usable(reclaim.Amount(o.Resources)) {
		return true
	}
	for role := o.Role; role != "" && !resources.Within(owner, role); role = resources.Parent(role) {
		if o := r.owners[role]; o != nil && o.Guarantee.Contains(reclaim.Only(r.c.alloc.Quotas().Consumed(role), o.Guarantee)) {
			return false
		}
	}
	return r.c.now.Sub(o.CreatedAt) >= hoardedAfter
}

// excess returns what an agent has allocated beyond its total, apart from loan offers, deferred launches and a gang's hold.
func (r *reclaimer) excess(a *agent) resources.Resources {
	excess := r.c.alloc.Overallocated(a.ID)
	if excess.IsEmpty() {
		return excess
	}
	return excess.Minus(r.promised(a).Add(r.c.gangs.HoldOn(a.ID).Held).Resources())
}

// promised returns the amount that loan offers and deferred launches have on an agent.
func (r *reclaimer) promised(a *agent) (sum resources.Quantities) {
	for o := range a.offers.All() {
		if o.Owner != "" {
			sum = sum.Add(reclaim.Amount(o.Resources))
		}
	}
	for _, d := range r.deferred[a.ID] {
		sum = sum.Add(d.amount)
	}
	return sum
}

// checkReserve returns an error if a framework may not convert res, as RESERVE does. An operation can't be
// deferred, so the owner instead keeps what becomes free from now on.
func (r *reclaimer) checkReserve(acc *acceptance, res resources.Resources) error {
	if err := r.checkUnborrowed(acc, reclaim.Amount(res)); err != nil {
		return err
	}
	return r.checkPermanent(acc, reclaim.Amount(res), nil)
}

// checkUnborrowed returns an error if the call needs resources of a loan offer that other roles are still borrowing.
func (r *reclaimer) checkUnborrowed(acc *acceptance, amount resources.Quantities) error {
	if acc.owner == "" {
		return nil
	}
	if err := acc.spendOnAgent(0); err != nil {
		return err
	}
	if len(reclaim.Only(reclaim.Amount(r.c.alloc.Overallocated(acc.agent.ID)), amount)) > 0 {
		r.owners[acc.owner].Use(r.c.now, r.owners[acc.owner].Guarantee)
		return fmt.Errorf("other roles have borrowed these resources; try again with a later offer: %w", errs.Conflict)
	}
	return nil
}

// checkPinned returns an error if a launch would protect borrowed resources with a persistent volume. A volume
// protects its whole executor, so the order in which the volume and the other tasks arrive must not matter.
func (r *reclaimer) checkPinned(acc *acceptance, l *launch) error {
	if len(r.owners) == 0 {
		return nil
	}
	var beside executorLoad // what the executor and its tasks have already
	if l.runsIn != nil && !l.newExecutor {
		if acc.executors == nil {
			acc.executors = loadsOf(acc.agent, acc.framework.ID)
		}
		beside = acc.executors[l.runsIn.ID]
	}
	switch {
	case beside.hasVolume:
		return r.checkPermanent(acc, reclaim.Amount(l.need), nil)
	case !l.need.Volumes().IsEmpty():
		return r.checkPermanent(acc, reclaim.Amount(l.need), beside.amount)
	}
	return nil
}

// executorLoad describes the resources of an executor and its live tasks.
type executorLoad struct {
	amount    resources.Quantities // see reclaim.Amount
	hasVolume bool
}

type executorLoads map[ids.ExecutorID]executorLoad

// change updates the load of an executor, unless loads is nil. removed must have no volume.
func (loads executorLoads) change(id ids.ExecutorID, added, removed resources.Resources) {
	if l := loads[id]; loads != nil {
		loads[id] = executorLoad{l.amount.Add(reclaim.Amount(added)).Minus(reclaim.Amount(removed)), l.hasVolume || !added.Volumes().IsEmpty()}
	}
}

// loadsOf returns the value for acceptance.executors.
func loadsOf(a *agent, f ids.FrameworkID) executorLoads {
	loads := executorLoads{}
	for _, x := range a.work.ExecutorsOf(f) {
		loads.change(x.ID, x.Resources, resources.Resources{})
	}
	for _, t := range a.work.Tasks() {
		if id := ids.ExecutorID(t.Info.GetExecutorId().GetValue()); t.Framework == f && t.Live() && id != "" {
			loads.change(id, t.Resources, resources.Resources{})
		}
	}
	return loads
}

// checkPermanent returns an error if an amount would be borrowed, although it could never be reclaimed: for a
// reservation, or for a task with a persistent volume. Such a use gets only what it would get without lending.
// The amount is the sum of offered, which the call spends, and running, which is in use already.
func (r *reclaimer) checkPermanent(acc *acceptance, offered, running resources.Quantities) error {
	amount := offered.Add(running)
	if len(r.owners) == 0 || len(amount) == 0 {
		return nil
	}
	if err := acc.spend(0, acc.remaining.Resources); err != nil {
		return err
	}
	if acc.tally == nil {
		acc.tally = r.tally()
	}
	t, unspent := acc.tally, reclaim.Amount(acc.remaining.Resources()).Minus(offered)
	needed := r.c.alloc.Quotas().Unsatisfied("")
	for role, o := range r.owners {
		if !resources.Within(acc.role, role) {
			needed = needed.Add(t.lendable(role))
		} else if o.Guarantee.Contains(reclaim.Only(t.used(role).Minus(unspent), reclaim.Only(o.Guarantee, amount))) {
			amount = amount.Minus(reclaim.Only(amount, o.Guarantee))
		}
	}
	if missing := reclaim.Only(needed, amount).Minus(t.unused().Add(unspent)); len(missing) > 0 {
		return fmt.Errorf("role %q would borrow %v, which reservations and tasks with persistent volumes may not: "+
			"ask an operator for a larger guarantee: %w", acc.role, reclaim.Least(amount, missing), errs.Conflict)
	}
	return nil
}
