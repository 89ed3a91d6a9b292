package allocator

import (
	"slices"
	"time"

	"mezzo/allocator/internal/bitset"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/resources"
)

// refusal records that some clients declined a set of resources on an agent (a filter, in Mesos's
// terms). While it is in force, these clients are not offered the resources or any subset of them.
// Clients that refused the same resources share one refusal, but each has its own expiry.
type refusal struct {
	agent     *agent // nil once the agent was removed
	resources resources.Resources
	clients   bitset.Set // indexes of the refusing clients; never empty
	// repeats counts how often a client refused the same resources again while its refusal was in
	// force. Each repeat has its own entry in Allocator.expiries, and the client's refusal ends when
	// the last of these entries expires.
	repeats map[*client]int
	// weight is the charge to Config.Filters for each of the refusal's entries in Allocator.expiries: 1, plus 1 per KiB of resources.
	// Size matters because a refusal can keep reservations in memory that the agent no longer has.
	weight int64
}

// expiry is an entry in the heap Allocator.expiries. It says when one client's refusal ends.
type expiry struct {
	endsAt  time.Time
	refusal *refusal
	client  *client
	// generation is the client's generation at the time it declined. Clearing a client's refusals
	// gives the client a new generation, which makes its entries stale without searching the heap.
	generation uint64
}

// inForce reports whether the entry still counts, regardless of its end time. An entry is stale once
// its agent is removed or its client's refusals are cleared.
func (e *expiry) inForce() bool { return e.refusal.agent != nil && e.generation == e.client.generation }

func expiresBefore(a, b *expiry) bool { return a.endsAt.Before(b.endsAt) }

// refuse stops offers of res, and of any subset of it, to client c for duration d. If the client
// already refuses the same resources, the later end time applies.
//
// Preconditions: the caller calls setFree afterwards, which drops the agent's cached views of its
// free resources. They list the refusals that apply, and would miss a new one.
func (a *Allocator) refuse(now time.Time, ag *agent, c *client, res resources.Resources, d time.Duration) {
	if res.Equal(ag.Total) {
		res = ag.Total // share the memory instead of retaining an equal copy
	}
	i := slices.IndexFunc(ag.refusals, func(o *refusal) bool { return o.resources.Equal(res) })
	if i < 0 {
		i = len(ag.refusals)
		ag.refusals = append(ag.refusals, &refusal{agent: ag, resources: res, weight: 1 + int64(res.Footprint()>>10)})
	}
	ref := ag.refusals[i]
	if a.cfg.Filters.Room(c.framework.Account) < ref.weight {
		d = 0
	}
	d = min(max(d, a.cfg.MinRefuse), MaxRefuse)
	if !ref.clients.Has(c.index) {
		ref.clients.Add(c.index)
		c.refusalCount++
	} else {
		if ref.repeats == nil {
			ref.repeats = map[*client]int{}
		}
		ref.repeats[c]++
	}
	// Purge stale entries. Otherwise a client that repeatedly refuses for a year and then revives
	// could grow the heap without bound.
	if a.expiries.Len() >= a.purgeThreshold {
		a.expiries.Filter(func(e *expiry) bool {
			if !e.inForce() {
				e.refund(a.cfg.Filters)
			}
			return e.inForce()
		})
		a.purgeThreshold = max(1024, 2*a.expiries.Len())
	}
	a.expiries.Push(expiry{endsAt: now.Add(d), refusal: ref, client: c, generation: c.generation})
	if c.expiryCount == 0 {
		c.payer = c.framework.Account
	}
	c.expiryCount += ref.weight
	a.cfg.Filters.Add(c.payer, ref.weight)
}

// refund credits the account for an entry that leaves the heap, unless clearRefusals has already done so.
func (e *expiry) refund(filters *ledger.Pool) {
	if e.generation == e.client.generation {
		e.client.expiryCount -= e.refusal.weight
		filters.Add(e.client.payer, -e.refusal.weight)
	}
}

// expire ends the refusals and earmarks that have expired by now, and drops stale entries from the top
// of the heap.
func (a *Allocator) expire(now time.Time) {
	a.earmarks.expire(now)
	var changed map[*agent]bool // Each agent's list is swept only once, because all of its refusals can end at the same time.
	for e := a.expiries.Min(); e != nil && (!e.endsAt.After(now) || !e.inForce()); e = a.expiries.Min() {
		e.refund(a.cfg.Filters)
		switch e := a.expiries.Pop(); {
		case !e.inForce(): // stale
		case e.refusal.repeats[e.client] > 0: // another entry keeps the refusal in force
			e.refusal.repeats[e.client]--
		default:
			e.refusal.end(e.client)
			if changed == nil {
				changed = map[*agent]bool{}
			}
			changed[e.refusal.agent] = true
		}
	}
	for ag := range changed { // The order does not matter.
		ag.refusals = slices.DeleteFunc(ag.refusals, func(r *refusal) bool { return r.clients.IsEmpty() })
	}
}

// NextWake returns when the next refusal ends: Allocate may find more to offer then. It
// returns false if there is no refusal.
func (a *Allocator) NextWake() (time.Time, bool) {
	at, ok := a.nextExpiry()
	if other, found := a.revocable.nextExpiry(); found && (!ok || other.Before(at)) {
		return other, true
	}
	return at, ok
}

// nextExpiry is NextWake for one kind of resources.
func (a *Allocator) nextExpiry() (time.Time, bool) {
	for e := a.expiries.Min(); e != nil; e = a.expiries.Min() {
		if e.inForce() {
			return e.endsAt, true
		}
		e.refund(a.cfg.Filters)
		a.expiries.Pop()
	}
	return time.Time{}, false
}

// clearRefusals ends all refusals of some clients now. It goes through all refusals of all agents, so a caller must
// pass a framework's clients together.
func (a *Allocator) clearRefusals(clients ...*client) {
	var cleared bitset.Set
	for _, c := range clients {
		if c.refusalCount == 0 {
			continue
		}
		cleared.Add(c.index)
		a.cfg.Filters.Add(c.payer, -c.expiryCount)
		c.expiryCount = 0
		a.lastGeneration++
		c.generation = a.lastGeneration // marks the client's entries in a.expiries as stale
	}
	if cleared.IsEmpty() {
		return
	}
	all := a.clients.All()
	for _, ag := range a.agentList {
		ag.refusals = slices.DeleteFunc(ag.refusals, func(r *refusal) bool {
			for index := range r.clients.Common(cleared) {
				r.end(all[index])
			}
			return r.clients.IsEmpty()
		})
	}
}

// end ends the refusal for one client.
func (r *refusal) end(c *client) {
	r.clients.Remove(c.index)
	delete(r.repeats, c)
	c.refusalCount--
	r.agent.skipVersion = 0  // makes the next cycle reconsider the agent
	if r.clients.IsEmpty() { // Free r's data: stale entries of Allocator.expiries keep r in memory, and no account pays for them.
		r.resources, r.repeats = resources.Resources{}, nil
	}
}
