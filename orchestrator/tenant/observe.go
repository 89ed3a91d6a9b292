package tenant

import (
	"maps"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/core/event"
)

// observe passes to the core what is new in the observer's knowledge.
func (t *tenant) observe() {
	t.observeBucket()
	t.observeRelease()
	defer t.observeInventories() // after the agents that have them
	latest := t.set.deps.Observer.Latest()
	if latest == nil {
		return
	}
	now := *latest
	if now.Asked.Before(t.agentsAsked) {
		now.Agents = t.seen.Agents // The rest of the round still counts, or frequent requests could keep it from the core.
	} else {
		t.agentsAsked = now.Asked
	}
	if now.Agents != t.seen.Agents && now.Agents != nil {
		t.handle(event.Agents{Agents: now.Agents})
	}
	if now.Asked != t.seen.Asked && len(now.Agents.GetSuspectAgents())+len(now.Agents.GetUnreachableAgents()) > 0 {
		t.handle(event.StillSilent{Asked: now.Asked})
	}
	t.core.Handle(time.Now(), event.Allocated{ByAgent: now.Allocated}) // It needs no Flush.
	if now.Usage != t.seen.Usage && now.Usage != nil {
		t.handle(now.Usage.Quota(t.team))
		t.handle(event.Usage{Tasks: now.Usage.Tasks(t.header.Framework)})
	}
	t.seen = now
}

// observeAgents passes agents to the core that were read between the observer's rounds, unless the core has a newer list. If they
// have changed, it asks for the next round.
func (t *tenant) observeAgents(now *cluster.Observation) {
	if now.Agents == nil || now.Asked.Before(t.agentsAsked) {
		return
	}
	t.agentsAsked = now.Asked
	if now.Allocated != nil {
		t.core.Handle(time.Now(), event.Allocated{ByAgent: now.Allocated})
	}
	if !proto.Equal(now.Agents, t.seen.Agents) {
		t.handle(event.Agents{Agents: now.Agents})
		t.seen.Agents = now.Agents
		t.set.deps.Observer.Hurry()
	}
}

// observeInventories passes to the core what is new in the team's part of the inventories.
func (t *tenant) observeInventories() {
	unread := t.seenCopies.Unread
	news, now := t.set.deps.Observer.InventoryNews(t.team, &t.seenCopies)
	unreadChanged := !maps.Equal(unread, t.seenCopies.Unread) // also when an unread agent has left the list
	if (len(news) > 0 || unreadChanged) && now.Asked.After(t.seen.Asked) {
		t.observeAgents(&now)
		t.set.deps.Observer.Hurry()
	}
	for _, part := range news {
		t.handle(part)
	}
	if unreadChanged {
		t.handle(event.Unread{Agents: t.seenCopies.Unread})
	}
	for _, listed := range t.set.deps.Observer.Listings(t.core.WantedListings(), &t.seenCopies) {
		t.handle(listed)
	}
}

// observeBucket passes the bucket for new snapshots to the core, if it has changed.
func (t *tenant) observeBucket() {
	if t.set.deps.Repositories == nil {
		return
	}
	if bucket := t.set.deps.Repositories.Bucket(); bucket != t.bucket {
		t.bucket = bucket
		t.handle(event.Bucket{S3: bucket})
	}
}

// signal puts a value into a channel with room for one, unless it has one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// maxAgentWait is how long after its election a leader may postpone requests because agents have not reconnected. The core's own
// limit counts from the start of its tenant, and a team without records gets a new tenant for each request.
const maxAgentWait = 25 * time.Second

// checkReconnected returns an error while the leader is so new that an absent agent is probably just reconnecting. Call it before
// treating an agent as down. The client repeats the request.
//
// Errors: errs.Unavailable.
func (t *tenant) checkReconnected() error {
	if time.Since(t.set.began) > maxAgentWait {
		return nil
	}
	return t.core.CheckReconnected(time.Now())
}
