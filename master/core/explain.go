package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/allocator"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	"mezzo/internal/sorted"
)

// These limits keep an Explanation short enough for a person to read.
const (
	maxReasons = 50 // for each role
	maxHolders = 5
)

// Explanation describes why a framework gets few or no offers. It is the answer to an Explain event.
type Explanation struct {
	Framework   ids.FrameworkID
	Name        string
	OffersHeld  int                     // number of its outstanding offers
	OldestOffer time.Time               // zero if it has none
	Standings   []allocator.Explanation // one for each role; the refused roles come first
	// Holders lists the frameworks that occupy full agents, sorted by the number of such agents in
	// descending order. It is set only if Standings gives full agents as one of the reasons.
	Holders []Holder
}

// Holder is a framework with tasks or offers on full agents, that is, on agents with nothing left to
// offer.
type Holder struct {
	Framework   ids.FrameworkID
	Name        string
	Agents      int       // number of such agents
	OffersHeld  int       // number of its outstanding offers on these agents
	Tasks       int       // number of its live tasks on these agents
	OldestOffer time.Time // when the oldest of these offers was made
}

// explain answers an Explain event. It combines the allocator's reasons with details about offers
// and tasks.
func (c *Core) explain(ev Explain) (*Explanation, error) {
	f := c.frameworks.Get(ev.Framework)
	if f == nil {
		if c.frameworks.IsCompleted(ev.Framework) {
			return nil, fmt.Errorf("explain: framework %s has been removed: %w", ev.Framework, errs.NotFound)
		}
		return nil, fmt.Errorf("explain: framework %q: %w", ev.Framework, errs.NotFound)
	}
	if ev.Role != "" {
		if err := resources.ValidateRole(ev.Role); err != nil {
			return nil, fmt.Errorf("explain: %w", err)
		}
	}
	refused := c.explainRefused(f, ev)
	var standings []allocator.Explanation
	if ev.Role == "" || len(refused) == 0 { // The allocator does not know a refused role.
		var err error
		if standings, err = c.alloc.Explain(c.now, ev.Framework, ev.Role, ev.Agent); err != nil {
			return nil, err
		}
	}
	out := &Explanation{
		Framework:   f.ID,
		Name:        f.Info.GetName(),
		OffersHeld:  f.Offers.Len(),
		OldestOffer: f.Offers.Oldest(),
	}
	nothingLeft := false
	for i := range standings {
		s := &standings[i]
		nothingLeft = nothingLeft || slices.ContainsFunc(s.Reasons, func(r allocator.Reason) bool { return r.Why == allocator.WhyNothingLeft })
		c.explainVacancies(s, ev.Agent)
		c.gangs.explain(s, ev.Agent)
		s.Reasons = s.Reasons[:min(len(s.Reasons), maxReasons)]
	}
	out.Standings = slices.Concat(refused, standings)
	if nothingLeft {
		out.Holders = c.holders(ev.Agent)
	}
	return out, nil
}

// holders returns the top maxHolders frameworks with tasks or offers on full agents. If onlyAgent is
// not empty, it considers just that agent.
func (c *Core) holders(onlyAgent ids.AgentID) []Holder {
	found := map[ids.FrameworkID]*Holder{}
	for _, id := range sorted.Keys(c.agents) {
		a := c.agents[id]
		if (onlyAgent != "" && id != onlyAgent) || !a.isFull() {
			continue
		}
		counted := map[ids.FrameworkID]bool{}
		// holder returns f's entry in found, and counts this agent once per framework.
		holder := func(f ids.FrameworkID) *Holder {
			h := found[f]
			if h == nil {
				h = &Holder{Framework: f, Name: c.frameworks.Get(f).Info.GetName()}
				found[f] = h
			}
			if !counted[f] {
				counted[f] = true
				h.Agents++
			}
			return h
		}
		for o := range a.offers.All() {
			h := holder(o.Framework)
			h.OffersHeld++
			h.OldestOffer = earlier(h.OldestOffer, o.CreatedAt)
		}
		for f, n := range a.work.CountLive() {
			holder(f).Tasks += n
		}
	}
	out := make([]Holder, 0, len(found))
	for _, id := range sorted.Keys(found) {
		out = append(out, *found[id])
	}
	slices.SortStableFunc(out, func(a, b Holder) int {
		return cmp.Or(cmp.Compare(b.Agents, a.Agents), cmp.Compare(b.OffersHeld, a.OffersHeld), cmp.Compare(b.Tasks, a.Tasks))
	})
	return out[:min(len(out), maxHolders)]
}

// isFull reports whether all regular resources of a are used or offered.
func (a *agent) isFull() bool {
	// Unallocated strips the allocation roles, which the resources in Total do not carry.
	allocated := a.work.Used().Add(a.offers.Resources).NonShared().Unallocated()
	return a.Total.NonShared().NonRevocable().Minus(allocated).IsEmpty()
}

// earlier returns the earlier of a and b, or b if a is zero.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}
