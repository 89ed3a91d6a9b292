package allocator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"mezzo/allocator/gang"
	"mezzo/allocator/reclaim"
	"mezzo/api/ids"
	"mezzo/api/resources"
	"mezzo/api/resources/quota"
	"mezzo/internal/sorted"
)

// The pause after a round is about ten times what the round has cost.
const pausePerAgent, pausePerWork = 50 * time.Microsecond, 20 * time.Nanosecond

// round is the state of one round. See gatherer.go for its steps.
type round struct {
	*Gatherer
	now time.Time
	// agents lists the agents that are not on hold. sites[i] describes agents[i].
	agents []*agent
	sites  []gang.Site
	// lasting is the ledger as it will be when only endless tasks remain, and room is the amount that will be free then.
	lasting *quota.Ledger
	room    resources.Amounts
}

// round runs a round, with a cycle over all agents.
func (g *Gatherer) round(now time.Time) (offers []Offer, changed []GangStatus) {
	g.Yield(now)
	if t := g.turn; t != nil && !now.Before(t.until) && (!t.due || now.Sub(t.until) > 2*MaxGap) {
		t.gang.behindUntil, t.gang.patience = now.Add(t.gang.patience), 2*t.gang.patience
		g.endTurn(now, t.gang)
	}
	maps.DeleteFunc(g.rests, func(_ string, until time.Time) bool { return now.Sub(until) > firstTurn })
	r := &round{Gatherer: g, now: now}
	before := g.a.work
	r.sort()
	r.survey()
	g.a.budget.begin(len(r.agents))
	var fitting []*waiter
	for _, w := range g.queue {
		if r.judge(w) {
			fitting = append(fitting, w)
			offers = append(offers, r.charged(w, r.gather)...)
		}
	}
	work := g.a.work - before + (len(g.queue)+len(g.a.ledger.Quotas()))*partWork

	offers = append(offers, g.a.Allocate(now, nil)...)
	before = g.a.work
	r.measureFree()
	g.a.budget.begin(len(r.agents))
	served := map[*client]bool{} // one gang for each client, because the order of the queue is out of date after that
	for _, w := range fitting {
		if !w.done && !g.hasTurn(w) && !served[w.client] && g.a.budget.admits(w.client) {
			offers = append(offers, r.charged(w, r.offerIfFree)...)
			served[w.client] = w.done
		}
	}
	work += g.a.work - before
	g.nextRound = now.Add((time.Duration(len(r.agents))*pausePerAgent + time.Duration(work)*pausePerWork).Truncate(time.Millisecond))
	for _, w := range g.queue {
		if !w.done && w.status != w.reported {
			changed, w.reported = append(changed, w.status), w.status
		}
	}
	return append(offers, g.offerGaps(now)...), changed
}

// charged returns step(w), and charges its work to the account of w.
func (r *round) charged(w *waiter, step func(*waiter) []Offer) []Offer {
	defer func(before int) { r.a.budget.spend(w.client, r.a.work-before) }(r.a.work)
	return step(w)
}

// sort fills the queue. The gangs of one client keep their order, except for those that are behind.
func (r *round) sort() {
	r.queue = r.queue[:0]
	since := map[*client]time.Time{} // of the clients that have an overdue gang
	for _, id := range sorted.Keys(r.lists) {
		for _, w := range r.lists[id] {
			if w.client = w.framework.clients[w.Role]; w.client == nil || !w.client.subscribed {
				w.client, w.done = nil, true
				r.endTurn(r.now, w)
			} else if !w.done {
				r.queue = append(r.queue, w)
				if at, ok := since[w.client]; r.isOverdue(w) && (!ok || w.since.Before(at)) {
					since[w.client] = w.since
				}
			}
		}
	}
	const gathering, overdue, ordinary, behind = 0, 1, 2, 3
	class := func(w *waiter) int {
		switch _, isOverdue := since[w.client]; {
		case r.isBehind(w):
			return behind
		case r.hasTurn(w):
			return gathering
		case isOverdue:
			return overdue
		}
		return ordinary
	}
	slices.SortStableFunc(r.queue, func(v, w *waiter) int {
		if class(v) != ordinary || class(w) != ordinary {
			return cmp.Or(class(v)-class(w), since[v.client].Compare(since[w.client]))
		}
		return cmp.Or(v.client.compare(w.client, r.a.roleOrder), r.rests[v.framework.account()].Compare(r.rests[w.framework.account()]))
	})
}

// isOverdue reports whether a gang, and its account, have waited so long for a turn that shares no longer matter.
func (r *round) isOverdue(w *waiter) bool {
	return r.now.Sub(w.since) >= firstTurn && r.now.Sub(r.rests[w.framework.account()]) >= firstTurn
}

func (r *round) isBehind(w *waiter) bool { return r.now.Before(w.behindUntil) }

// survey fills in the sites and the ledger.
func (r *round) survey() {
	r.lasting = r.a.ledger.Unused()
	consume := func(role string, q resources.Quantities) {
		for _, v := range q {
			r.lasting.Consume(role, r.lasting.Names.Of(v.Name), v.Amount)
		}
	}
	for _, ag := range r.a.agentList {
		endless, gaps := r.tasksOn(ag.ID)
		r.a.work += (ag.Total.Len() + ag.allocated.Len()) * clientWork
		for item := range ag.Total.Add(endless.Unreserved()).All() {
			if role := cmp.Or(item.ReservedTo(), item.AllocatedTo()); role != "" && underQuota(&item) && !ag.lost {
				consume(role, resources.Quantities{{Name: item.Name(), Amount: item.Scalar()}})
			}
		}
		if len(ag.holds) == 0 {
			total, free := reclaim.Amount(ag.Total), reclaim.Amount(ag.free)
			site := gang.Site{Room: total.Minus(reclaim.Amount(endless)), Free: free, Planned: r.HoldOn(ag.ID).ranks}
			site.Soon = total.Add(gaps).Minus(reclaim.Amount(ag.allocated))
			r.agents, r.sites = append(r.agents, ag), append(r.sites, site)
			for _, v := range site.Room {
				r.room.Add(r.lasting.Names.Of(v.Name), v.Amount)
			}
		}
	}
}

// measureFree updates the sites after a cycle.
func (r *round) measureFree() {
	for i, ag := range r.agents {
		r.sites[i].Free = reclaim.Amount(ag.free)
		r.sites[i].Soon = r.sites[i].Free
	}
}

// allows reports whether gang w may use an agent.
func (g *Gatherer) allows(w *waiter, ag *agent) bool {
	g.a.work += partWork
	return (len(w.Agents) == 0 || w.Agents[ag.ID]) && ag.relevantCaps&^w.framework.Caps&(CapGPU|CapRegion) == 0 &&
		surelyAllows(g.a, ag, w.client)
}

// count returns how many ranks of w fit once tasks have ended, and how many fit now. example is an agent with room for a rank.
func (r *round) count(w *waiter) (later, now int, example *agent) {
	for i, ag := range r.agents {
		if n := w.Fit(r.sites[i].Room); r.allows(w, ag) && n > 0 {
			later, now, example = later+n, now+min(n, w.Fit(r.sites[i].Free)), ag
		}
	}
	return later, now, example
}

func (w *waiter) set(state GangState, format string, args ...any) {
	w.status = GangStatus{Framework: w.framework.ID, ID: w.ID, State: state, Detail: fmt.Sprintf(format, args...)}
}

// judge reports whether w fits. It sets the status of w, and gives w the turn or ends it.
func (r *round) judge(w *waiter) (fits bool) {
	if !r.a.budget.admits(w.client) && !r.hasTurn(w) {
		w.set(GangQueued, "other gangs of its account come first, or the account must first answer its offers")
		return false
	}
	defer func(before int) { r.a.budget.spend(w.client, r.a.work-before) }(r.a.work)
	r.a.work += (maxSample + w.Count) * partWork // to compare it with other clients, and to place it
	n, _, example := r.count(w)
	if n < w.Count {
		w.set(GangTooLarge, "only %d of its %d ranks of %v fit beside services and reservations; add agents, or ask for less", n, w.Count, w.Rank)
		r.endTurn(r.now, w)
		return false
	}
	var allowance quota.Allowance
	allowance.Measure(r.lasting, r.lasting.Pin(w.Role), r.room, false /* guaranteedOnly */)
	for _, q := range w.Times(w.Count) {
		if left := allowance.Left(r.lasting.Names.Of(q.Name), 0 /* depth */); left < q.Amount {
			w.set(GangForbidden, "it needs %v %s, but quotas leave role %q only %v beside services and reservations; "+
				"see `mezzo quota ls`", q.Amount, q.Name, w.Role, max(left, 0))
			r.endTurn(r.now, w)
			return false
		}
	}
	switch t := r.turn; {
	case r.hasTurn(w):
	case r.now.Before(r.rests[w.framework.account()]):
		w.set(GangQueued, "its account has just had a turn to gather resources")
	case t != nil && (!r.isBehind(t.gang) || r.isBehind(w)):
		w.set(GangQueued, "another gang has the turn to gather resources")
	case !r.isOverdue(w) && r.isOutranked(w, example):
		w.set(GangQueued, "frameworks with smaller shares are served first")
	default:
		if t != nil {
			r.endTurn(r.now, t.gang)
		}
		r.turn = &turn{gang: w, measured: r.now, until: r.now.Add(max(0, w.behindUntil.Sub(r.now)) + w.patience)}
	}
	return true
}

// isOutranked reports whether another framework with a smaller share might use a rank's resources on agent ag.
func (r *round) isOutranked(w *waiter, ag *agent) bool {
	rank := w.Rank.Resources()
	for c := range r.a.sampleClients() {
		if c.framework != w.framework && c.compare(w.client, r.a.roleOrder) < 0 && r.a.mayUse(r.now, ag, c, rank) && !ag.refuses(c, rank) {
			return true
		}
	}
	return false
}

// gather returns the offers for w if w has the turn and is complete. Otherwise it renews the plan and the holds.
func (r *round) gather(w *waiter) []Offer {
	if !r.hasTurn(w) {
		return nil
	}
	if offers := r.offerIfFree(w); w.done {
		r.addIdle(w.Times(w.Count), AnswerTime)
		r.endTurn(r.now, w)
		return offers
	}
	r.turn.plan, r.turn.byAgent = nil, map[*agent]*Holding{}
	ready := 0
	for i, n := range w.Place(r.restrict(w, r.agents, r.sites)) {
		if n > 0 {
			h := &Holding{Role: w.Role, Need: w.Times(n), agent: r.agents[i], ranks: n}
			r.turn.plan, r.turn.byAgent[h.agent] = append(r.turn.plan, h), h
			ready += min(n, w.Fit(r.sites[i].Soon))
		}
	}
	r.take()
	r.turn.due = ready == w.Count
	w.set(GangGathering, "it has room for %d of its %d ranks, and waits for tasks to end", ready, w.Count)
	return nil
}

// restrict returns a copy of the agents' sites, without room on those that w may not use.
func (g *Gatherer) restrict(w *waiter, agents []*agent, sites []gang.Site) []gang.Site {
	sites = slices.Clone(sites)
	for i, ag := range agents {
		if !g.allows(w, ag) {
			sites[i].Room = nil
		}
	}
	return sites
}

// offerIfFree returns the offers for w if all its ranks fit into free resources, and quotas allow them.
func (r *round) offerIfFree(w *waiter) []Offer {
	total := w.Times(w.Count)
	allowed := r.a.limitTo(total.Resources(), 1 /* parts */, r.a.allowanceOf(w.client.role, false /* guaranteedOnly */))
	if _, n, _ := r.count(w); n < w.Count || !allowed.Quantities().Contains(total) {
		return nil
	}
	ranks := w.Place(r.restrict(w, r.agents, r.sites))
	for i, n := range ranks {
		r.sites[i].Free, r.sites[i].Soon = r.sites[i].Free.Minus(w.Times(n)), r.sites[i].Soon.Minus(w.Times(n))
	}
	return r.offer(w, r.agents, ranks, "")
}

// offer returns the offers for w: on each agent its ranks, and the free ports.
func (g *Gatherer) offer(w *waiter, agents []*agent, ranks []int, owner string) (offers []Offer) {
	for i, ag := range agents {
		if ranks[i] > 0 {
			ports := ag.free.Unreserved().NonRevocable().Filter(func(item resources.Resource) bool { return item.Kind() != resources.KindScalar })
			o := g.give(ag, w.client, w.Times(ranks[i]).Resources().Add(ports))
			g.a.work += offerSize(ag, o.Framework) * sizeWork
			o.Gang, o.Owner = w.ID, owner
			offers = append(offers, o)
		}
	}
	w.done = true
	return offers
}

// Roles returns the roles in which gangs wait, and the roles above them.
func (g *Gatherer) Roles() map[string]bool {
	roles := map[string]bool{}
	for _, w := range g.queue {
		for path := w.Role; !w.done && path != "" && !roles[path]; path = resources.Parent(path) {
			roles[path] = true
		}
	}
	return roles
}

// OfferLoan returns loan offers for the first gang of an owner that fits into what the owner lacks.
// It tries only a few gangs, because each costs a search through all agents. A rest does not delay the owner's guarantee.
func (g *Gatherer) OfferLoan(now time.Time, o *reclaim.Owner, views []reclaim.Agent) []Offer {
	const maxTries = 4
	tries := 0
	for _, w := range g.queue {
		if w.done || !w.client.subscribed || !resources.Within(w.Role, o.Role) || g.a.budget.owesAnswers(w.framework) {
			continue
		}
		held, lack := map[ids.AgentID]resources.Quantities{}, o.Lack
		if g.hasTurn(w) {
			for id, h := range g.Holds() {
				held[id], lack = h.Held, lack.Add(h.Held)
			}
		}
		if owned := (gang.Shape{Count: w.Count, Rank: reclaim.Only(w.Rank, o.Guarantee)}); len(owned.Rank) == 0 || owned.Fit(lack) < w.Count {
			continue
		}
		agents, sites := make([]*agent, len(views)), make([]gang.Site, len(views))
		for i := range views {
			v := &views[i]
			free := v.Total.Add(held[v.ID]).Minus(v.Taken.Add(v.Hoarded))
			agents[i], sites[i] = g.a.agents[v.ID], gang.Site{Room: o.Room(v).Add(held[v.ID]), Soon: free, Free: free}
		}
		sites = g.restrict(w, agents, sites)
		overLimit := func(q resources.Quantity) bool {
			return q.Amount-lack.Minus(o.Lack).Get(q.Name) > g.a.ledger.UnderLimits(w.client.role.account, q.Name)
		}
		if w.Fits(sites) && !slices.ContainsFunc(w.Times(w.Count), overLimit) {
			g.endTurn(now, w)
			return g.offer(w, agents, w.Place(sites), o.Role)
		}
		if tries++; tries == maxTries {
			break
		}
	}
	return nil
}
