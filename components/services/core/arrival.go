package core

import (
	"fmt"
	"slices"
	"time"

	"mezzo/api/resources"
	api "mezzo/api/services"
	"mezzo/api/volumes"
	"mezzo/components/services/transfer"
	"mezzo/internal/timers"
)

// Before a transfer stops a service, it makes sure that the service can start on the target: an offer proves that there is room,
// and the target pulls the images. None of this is stored. A new Core does it again.

const (
	// proofTime is how long a transfer waits for an offer with room.
	proofTime = 10 * time.Second
	// proofLasts is how long such an offer counts as proof.
	proofLasts = 30 * time.Second
)

// arrival prepares the target of one transfer.
type arrival struct {
	asked  time.Time // when it began to wait for an offer; zero if it does not wait
	proven time.Time // when an offer of the transfer's target last had room
	target *node     // nil until the phase Placing is over
	pulls  []*earlyPull
}

// earlyPull gets the image of a service onto the target.
type earlyPull struct {
	slot    *slot
	version *version
	since   time.Time // when it was first wanted
	task    *task     // nil unless it is under way
	done    bool
	failure string
}

func arrivalOf(c *Core, t *transfer.Transfer) *arrival {
	all := c.cluster.transfers.arrivals
	if all[t] == nil {
		all[t] = &arrival{}
	}
	return all[t]
}

func dropArrival(c *Core, t *transfer.Transfer) {
	if a := c.cluster.transfers.arrivals[t]; a != nil {
		for _, u := range a.pulls {
			if u.task != nil {
				delete(c.images.pulls, u.task.ID)
				c.effects.Kill = append(c.effects.Kill, u.task.ref())
			}
		}
		delete(c.cluster.transfers.arrivals, t)
	}
}

// dropArrivals forgets all proofs and pulls, because their offers and launches may have been lost.
func dropArrivals(c *Core) {
	for _, t := range c.cluster.transfers.book.Active() {
		dropArrival(c, t)
	}
}

func (u *earlyPull) waits() bool { return u.task == nil && !u.done }

// wantOffers reports whether a transfer waits for an offer.
func (x *transfers) wantOffers() bool {
	for _, a := range x.arrivals {
		if !a.asked.IsZero() || slices.ContainsFunc(a.pulls, (*earlyPull).waits) {
			return true
		}
	}
	return false
}

// wake returns when a wait for an offer ends, or zero.
func (a *arrival) wake(now time.Time) (at time.Time) {
	var ends []time.Time
	if !a.asked.IsZero() {
		ends = append(ends, a.asked.Add(patienceTime), a.asked.Add(proofTime))
	}
	for _, u := range a.pulls {
		if u.waits() {
			ends = append(ends, u.since.Add(proofTime))
		}
	}
	for _, end := range ends {
		if end.After(now) {
			at = timers.Earliest(at, end)
		}
	}
	return at
}

func (m mover) Prove(t *transfer.Transfer) (to volumes.Place, why string) {
	c := m.core
	g, a := groupOf(c, t.Names()...), arrivalOf(c, t)
	targets, why := g.targets(t)
	if why != "" && t.Phase == api.Placing && c.cluster.unsure() {
		a.asked = time.Time{}
		return to, ""
	}
	if why != "" {
		return to, why
	}
	needs := g.needs()
	choose := func(n *node) (volumes.Place, string) {
		a.asked = time.Time{}
		return n.place(), ""
	}
	if n := c.cluster.find(t.To); slices.Contains(targets, n) && (t.InPlace() || len(needs) == 0 || c.now.Sub(a.proven) < proofLasts) {
		return choose(n)
	}
	if len(needs) == 0 {
		return choose(targets[0])
	}
	if a.asked.IsZero() {
		a.asked = c.now
		c.stale, c.revive.hurried = true, true
	}
	waited := c.now.Sub(a.asked)
	for i, n := range targets {
		if !n.offeredAt.Before(a.asked) && n.free.Contains(needs.Add(promised(c, n, t))) && (i == 0 || waited >= patienceTime) {
			a.proven = c.now
			return choose(n)
		}
	}
	switch open := slices.IndexFunc(targets, func(n *node) bool { return !n.closed }); {
	case open >= 0 && exceedsQuota(c, needs): // No offer can show the room that the stopped tasks will free.
		return choose(targets[open])
	case waited >= proofTime:
		return to, fmt.Sprintf("no offer of %s has had %v free; other teams use or reserve the room", targets[0].Host, needs)
	}
	return to, ""
}

// unsure reports whether an agent may be back in a moment, as after an election.
func (k *cluster) unsure() bool {
	return slices.ContainsFunc(k.sorted(), func(n *node) bool { return n.state == away && n.verdict < missing })
}

func exceedsQuota(c *Core, needs resources.Quantities) bool {
	return slices.ContainsFunc(needs, func(q resources.Quantity) bool {
		limit, ok := c.cluster.quota.Limit[q.Name]
		return ok && c.cluster.quota.Consumed[q.Name]+q.Amount > limit
	})
}

// pullImages requests a pull on the target for each service that a transfer will stop. It returns why a pull has failed, or "".
func pullImages(c *Core, t *transfer.Transfer, g *group) string {
	if t.Phase != api.Copying && t.Phase != api.Preparing || t.InPlace() {
		return ""
	}
	a := arrivalOf(c, t)
	a.target = c.cluster.find(t.To)
	for _, task := range g.tasks {
		s := task.slot.service
		if g.stops(t, task) && !s.Removed && !slices.ContainsFunc(a.pulls, func(u *earlyPull) bool { return u.slot.service == s }) {
			a.pulls = append(a.pulls, &earlyPull{slot: task.slot, version: s.current, since: c.now})
			c.stale = true
		}
	}
	for _, u := range a.pulls {
		if u.failure != "" {
			return fmt.Sprintf("%s can't get the image of %s: %s", t.To.Host, u.slot.service.title(), u.failure)
		}
		if u.waits() && (c.now.Sub(u.since) >= proofTime || exceedsQuota(c, pullNeeds())) { // The new task pulls it then.
			u.done = true
		}
	}
	return ""
}

// placeEarlyPulls launches the pulls that have room in the offers.
func placeEarlyPulls(c *Core) {
	x := &c.cluster.transfers
	for _, t := range x.book.Active() {
		a := x.arrivals[t]
		if a == nil || a.target == nil {
			continue
		}
		for _, u := range a.pulls {
			if u.waits() && len(a.target.offers) > 0 && a.target.free.Contains(pullNeeds()) {
				u.task = launchPull(u.slot, u.version, a.target)
				u.task.early = u
			}
		}
	}
}

// end records the end of the pull's task. A pull that the cluster has dropped is repeated.
func (u *earlyPull) end(failure string, how ending) {
	c := u.slot.service.core
	delete(c.images.pulls, u.task.ID)
	u.task, u.done = nil, how != dropped
	if how == unlaunched {
		u.failure = failure
	}
	c.stale = true
}

// pullText returns which pull the arrival waits for, or "".
func (a *arrival) pullText(host string) string {
	if i := slices.IndexFunc(a.pulls, func(u *earlyPull) bool { return !u.done }); i >= 0 {
		return fmt.Sprintf("waits until %s has the image of %s", host, a.pulls[i].slot.service.title())
	}
	return ""
}
