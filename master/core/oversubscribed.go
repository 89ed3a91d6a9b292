package core

import (
	"fmt"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
	"mezzo/api/wire/link"
)

// updateRevocable handles an Oversubscribed message, which replaces an agent's revocable resources
// (those that it can take back at any time). If they shrank, it rescinds offers, newest first, until
// the remaining offers fit. It kills no tasks; the agent does that itself if tasks use too much.
//
// An offer that also has regular resources stays, because a launch on a rescinded offer would fail. The agent drops a
// borrower that no longer fits.
//
// Mesos differs: it rescinds all offers of the agent that have revocable resources.
func (c *Core) updateRevocable(a *agent, m *link.Oversubscribed) {
	c.counts[MessagesUpdateAgent]++
	revocable, err := resources.FromProto(m.GetResources())
	if rest := revocable.NonRevocable(); err == nil && !rest.IsEmpty() {
		err = fmt.Errorf("%v is not revocable: %w", rest, errs.Invalid)
	}
	total := a.Total.NonRevocable().Add(revocable)
	if err == nil {
		err = checkTotal(total)
	}
	if err == nil {
		err = c.alloc.SetRevocable(a.ID, revocable)
	}
	if err != nil {
		c.trace(Warn, "revocable resources ignored", "agent_id", string(a.ID), "err", errs.Text(err))
		return
	}
	if a.Total.Revocable().IsEmpty() { // Later estimates wait for the periodic cycle, because all agents send them often.
		c.cycle.Request(c.now, a.ID)
	}
	a.Total = total
	a.Lends, a.statedSizesOnly = true, m.GetStatedSizesOnly()
	for _, o := range slices.Backward(a.offers.Sorted()) {
		offered := o.Resources.Unallocated()
		if offered.NonRevocable().IsEmpty() && !offered.Minus(c.alloc.Revocable().Overallocated(a.ID)).Equal(offered) {
			c.rescind(o)
		}
	}
}
