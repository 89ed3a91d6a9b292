package allocator

import (
	"iter"
	"time"

	"mezzo/allocator/sorter"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
)

// Frameworks rarely say what they need, so the allocator infers it from their answers to offers. A
// client that has declined 3 CPUs either needs more or needs nothing. It has no use for 2 CPUs in
// both cases, but it may have one for 4.

const (
	// declineMemory is how long the allocator remembers the largest offer that a client declined. A
	// client that refuses an offer for longer than that counts as needing nothing.
	declineMemory = time.Minute
	// maxSample limits how many clients or agents one decision about demand looks at, so that its
	// cost does not grow with the cluster.
	maxSample = 32
)

// answers is what the allocator has observed of one client's needs.
type answers struct {
	// declined is the largest amount of each resource that the client was offered and did not use at
	// all, as of declinedAt. A launch and a REVIVE clear it.
	declined   resources.Quantities
	declinedAt time.Time
	// waitingSince is when the client first declined an offer after its last launch; zero if it has not.
	waitingSince    time.Time
	launchedAt      time.Time // when the client last launched tasks
	noBackfillUntil time.Time // the end of its refusal of backfill offers. A launch and a REVIVE clear it.
}

// hasDeclined reports whether the client has recently declined an offer of at least q.
func (d *answers) hasDeclined(now time.Time, q resources.Quantities) bool {
	return d.declined != nil && now.Sub(d.declinedAt) < declineMemory && d.declined.Contains(q)
}

// recordDecline notes that c used nothing of an offer of amount q, and refuses it for the given time.
// everything is more than any offer.
func (c *client) recordDecline(now time.Time, q, everything resources.Quantities, refuse time.Duration) {
	if refuse > declineMemory {
		q = everything
	}
	if c.waitingSince.IsZero() {
		c.waitingSince = now
	}
	switch {
	case q.Contains(c.declined) || now.Sub(c.declinedAt) >= declineMemory:
		c.declined, c.declinedAt = q, now
	case !c.declined.Contains(q):
		c.declined = c.declined.Max(q)
	}
}

// Launched records that a framework launched tasks that use the given amount of an agent's regular resources. Call it
// after Release has freed the rest of their offers. If the tasks fill the agent while another client
// waits for a larger offer, an agent may be earmarked for that client: see earmark.go.
func (a *Allocator) Launched(now time.Time, id ids.FrameworkID, role string, agent ids.AgentID, used resources.Quantities) {
	fw, ag := a.frameworks[id], a.agents[agent]
	if fw == nil || ag == nil || fw.clients[role] == nil {
		return
	}
	c := fw.clients[role]
	if c.earmark != nil {
		a.earmarks.end(now, c.earmark)
	}
	c.answers, c.backoff = answers{launchedAt: now}, backoff{}
	if a.cfg.EarmarkFor > 0 && !ag.free.Quantities().Contains(used) {
		a.earmarks.addForOvertaken(now, c, ag)
	}
}

// SetBorrowsOnly records whether a framework waits only for revocable resources. It then gets no earmark.
func (a *Allocator) SetBorrowsOnly(id ids.FrameworkID, only bool) {
	if fw := a.frameworks[id]; fw != nil {
		if fw.borrowsOnly = only; only {
			for _, c := range fw.sortedClients() {
				a.earmarks.cancel(c.earmark)
			}
		}
	}
}

// Wanted reports whether an unanswered offer keeps another framework waiting: one that could be
// offered these resources, has not declined as much recently, and whose share is not larger than the
// holder's. A framework that collects offers for a large job may thus keep its fair share of them.
// A framework for which hasOffers returns true does not count as waiting. If the offer has expired, shares are not compared.
// For the revocable part of the offer, call it on Revocable.
func (a *Allocator) Wanted(now time.Time, o Offer, expired bool, hasOffers func(ids.FrameworkID) bool) bool {
	fw, ag := a.frameworks[o.Framework], a.agents[o.Agent]
	if fw == nil || ag == nil || fw.clients[o.Role] == nil {
		return false
	}
	offered := a.own(o.Resources)
	if offered.IsEmpty() {
		return false
	}
	a.expire(now)
	free := ag.free.Add(offered.NonShared().Unallocated())
	for c := range a.sampleClients() {
		if c.framework == fw || hasOffers(c.framework.ID) || !expired && c.compare(fw.clients[o.Role], a.roleOrder) > 0 {
			continue
		}
		part := usableResources(ag, free, c.role.path, c.framework.Caps)
		if a.mayUse(now, ag, c, part) && !ag.refuses(c, part) {
			return true
		}
	}
	return false
}

// mayUse reports whether an offer of part, which is of agent ag, might lead to a launch by client c.
func (a *Allocator) mayUse(now time.Time, ag *agent, c *client, part resources.Resources) bool {
	q := chargeable(part)
	if len(q) == 0 || c.framework.borrowsOnly {
		return false
	}
	if c.hasDeclined(now, q) || !a.minimaOf(c).MetBy(q) || !a.surelyAllows(ag, c) {
		return false
	}
	if a.cfg.isScrap(ag, part) && !a.takesScraps(ag, c) {
		return false
	}
	_, limited := a.ledger.FindReached(c.role.account, q)
	return !limited
}

// sampleClients yields up to maxSample active clients. Each call continues where the last one
// stopped, so that all clients get their turn.
func (a *Allocator) sampleClients() iter.Seq[*client] {
	return func(yield func(*client) bool) {
		all, found := a.clients.All(), 0
		for i := 0; i < len(all) && found < maxSample; i++ {
			a.sampled = (a.sampled + 1) % len(all)
			if !a.activeClients.Has(int32(a.sampled)) {
				continue
			}
			found++
			if !yield(all[a.sampled]) {
				return
			}
		}
	}
}

// compare returns a negative number if client c is more entitled to the next offer than client d, and
// 0 if they are tied.
func (c *client) compare(d *client, roles sorter.Sorter[*role]) int {
	if c.role == d.role {
		return c.role.order.Compare(c.node, d.node)
	}
	return roles.Compare(c.role.node, d.role.node)
}
