package core

import (
	"time"

	"mezzo/allocator"
	"mezzo/allocator/gang"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/condition"
	"mezzo/master/framework"
	"mezzo/master/offer"
	"mezzo/master/workload"
)

// This file sends the allocator's decisions to frameworks as offers, and takes back the offers that
// are declined or rescinded. A run of the allocator is also called a cycle; c.cycle collects the requests
// for runs and decides when the next one starts.

// offerPeriodically requests an allocator run over all agents every AllocationInterval. This picks
// up resources whose refusal (the filter that a framework sets when it declines) has expired.
func (c *Core) offerPeriodically() {
	c.gangs.forgetEnded()
	c.cycle.RequestAll(c.now)
	c.cycle.SkipPause() // A periodic run does not wait for the usual pause between two runs.
	c.timers.After(c.now, c.cfg.AllocationInterval, c.offerPeriodically)
}

// makeOffers runs the allocator and sends the offers, one event for each framework.
func (c *Core) makeOffers() {
	agents := c.cycle.Start(c.now) // the agents for which a run was requested; nil means all
	c.counts[AllocationRuns]++
	c.vacancies.Settle(c.now)
	offers, statuses := c.gangs.Allocate(c.now, agents, c.gangs.gapsAnswered())
	c.sendOffers(append(offers, c.vacancies.Offer(c.now, agents)...))
	c.gangs.report(statuses)
	c.gangs.clearWay()
	c.makeInverseOffers(agents)
}

// sendOffers records and sends what the allocator has decided to offer.
func (c *Core) sendOffers(list []allocator.Offer) {
	var order []*framework.Member // the keys of events, in a deterministic order
	events := map[*framework.Member]*scheduler.Event_Offers{}
	executors := map[holder][]*v1.ExecutorID{} // the offers of one framework and agent share a list
	for _, allocated := range list {
		f, a := c.frameworks.Get(allocated.Framework), c.agents[allocated.Agent]
		if events[f] == nil {
			order = append(order, f)
			events[f] = &scheduler.Event_Offers{}
		}
		h := holder{f.ID, a.ID}
		if _, ok := executors[h]; !ok && a.work.Count() > 0 {
			executors[h] = executorIDs(a.work.ExecutorsOf(f.ID))
		}
		o := &offer.Offer{
			ID: c.newID.offer(), Framework: f.ID, Agent: a.ID, Role: allocated.Role, Resources: allocated.Resources,
			Executors: executors[h],
			Info:      a.Info, URL: a.url, Unavailability: a.Unavailability,
			Gang: allocated.Gang, Gap: allocated.Gap, Backfill: allocated.Backfill, Awaited: allocated.Awaited,
			RestartsOnly: condition.RestartsOnly(a.Conditions),
			StatedOnly:   a.statedSizesOnly && f.Has(v1.FrameworkInfo_Capability_REVOCABLE_RESOURCES),
		}
		if a.maxTasks > 0 && f.Has(v1.FrameworkInfo_Capability_GAP_OFFERS) { // Mesos's frameworks may refuse unknown fields.
			most := workload.MostContainers(f.Work, &a.work, a.maxTasks)
			o.MaxTasks, o.MaxRevocableTasks = new(uint32(most.Owners)), new(uint32(most.Borrowers))
		}
		o.Account, o.Size = c.alloc.SizeOf(allocated)
		c.offers.Add(c.now, o, &f.Offers, &a.offers)
		if o.Gap {
			c.gangs.gapOffers = append(c.gangs.gapOffers, o)
		}
		if o.Gang != "" || o.Gap {
			c.timers.After(c.now, gang.AnswerTime, func() {
				if c.isOutstanding(o) {
					c.rescindUnanswered(o)
				}
			})
		}
		c.counts[RequestsSatisfied] += uint64(allocated.Requests)
		f.Counts.OffersSent++
		events[f].Offers = append(events[f].Offers, o.ProtoFor(f.MultiRole(), f.ResourceFormat()))
	}
	for _, f := range order {
		c.send(f, &scheduler.Event{Type: scheduler.Event_OFFERS.Enum(), Offers: events[f]})
	}
}

func executorIDs(list []*workload.Executor) []*v1.ExecutorID {
	var all []*v1.ExecutorID
	for _, x := range list[:min(len(list), maxOfferedExecutors)] {
		all = append(all, x.ID.Proto())
	}
	return all
}

// LastCycle returns the number of the allocator's last run, and the time between the request for that
// run and its start.
func (c *Core) LastCycle() (number uint64, delay time.Duration) {
	return c.counts[AllocationRuns], c.cycle.Delay()
}

// release returns a framework's offered or used resources to the allocator. refusal is how long the
// allocator withholds them from that framework.
func (c *Core) release(f ids.FrameworkID, a ids.AgentID, r resources.Resources, refusal time.Duration) {
	must(c.alloc.Release(c.now, allocator.Release{Framework: f, Agent: a, Resources: r, Refuse: refusal}))
}

// returnOffer removes an unused offer and releases its resources. refusal is how long they are
// withheld from the offer's framework.
//
// With a refusal, returnOffer requests an allocator run, so that other frameworks get the resources
// soon. Without one, they wait for the next periodic run, because the same framework could otherwise
// receive and decline them in a busy loop.
func (c *Core) returnOffer(o *offer.Offer, refusal time.Duration) {
	c.offers.Remove(o)
	must(c.alloc.Release(c.now, allocator.Release{
		Framework: o.Framework, Agent: o.Agent, Resources: o.Resources, Refuse: refusal, Gap: o.Gap, Declined: o.Gap && refusal > 0,
	}))
	if refusal != 0 {
		c.cycle.Request(c.now, o.Agent)
	}
}

// rescind withdraws an outstanding offer and notifies its framework.
func (c *Core) rescind(o *offer.Offer) { c.rescindFor(o, 0) }

// rescindUnanswered rescinds an offer for a gang or a gap after gang.AnswerTime. All other gap offers wait for an unanswered one, so its
// framework gets none for a minute.
func (c *Core) rescindUnanswered(o *offer.Offer) {
	if o.Gap {
		c.rescindFor(o, time.Minute)
	} else {
		c.rescind(o)
	}
}

func (c *Core) isOutstanding(o *offer.Offer) bool {
	f := c.frameworks.Get(o.Framework)
	return f != nil && f.Offers.Get(o.ID) == o
}

// rescindIfWanted rescinds an offer that has not been answered for ContendedOfferTimeout, if another
// framework waits for its resources. The holder does not get them again for twice that time, because its
// share would usually put it first. A gang's offers are exempt: they expire after gang.AnswerTime.
// It also rescinds an offer that keeps the ports from an agent's free CPUs.
func (c *Core) rescindIfWanted(o *offer.Offer) {
	if !c.rescindForOthers(o, 2*c.cfg.ContendedOfferTimeout, false /* expired */) && c.alloc.HoardsPorts(allocationOf(o)) {
		c.rescind(o)
	}
}

// rescindExpired rescinds an offer after OfferTimeout. If another framework waits, the holder does not get the resources back
// at once. Otherwise a framework that never answers would keep them from every framework with a larger share.
func (c *Core) rescindExpired(o *offer.Offer) {
	refusal := min(2*c.cfg.ContendedOfferTimeout, c.cfg.OfferTimeout)
	if refusal == 0 || !c.rescindForOthers(o, refusal, true /* expired */) {
		c.rescind(o)
	}
}

// rescindForOthers rescinds an offer with a refusal if another framework waits for it, and reports whether it did. Revocable
// resources must delay no regular ones: an offer of them does not satisfy a framework, and a borrower causes no refusal of the others.
func (c *Core) rescindForOthers(o *offer.Offer, refusal time.Duration, expired bool) bool {
	hasRegular := func(id ids.FrameworkID) bool { return c.frameworks.Get(id).Offers.HasRegular() }
	hasAny := func(id ids.FrameworkID) bool { return c.frameworks.Get(id).Offers.Len() > 0 }
	switch {
	case o.Gang != "":
		return false
	case c.alloc.Wanted(c.now, allocationOf(o), expired, hasRegular):
		c.rescindFor(o, refusal)
	case c.alloc.Revocable().Wanted(c.now, allocationOf(o), expired, hasAny):
		c.alloc.RefuseRevocable(c.now, allocationOf(o), refusal)
		c.rescind(o)
	default:
		return false
	}
	return true
}

func allocationOf(o *offer.Offer) allocator.Offer {
	return allocator.Offer{Framework: o.Framework, Agent: o.Agent, Role: o.Role, Resources: o.Resources}
}

// rescindFor rescinds an offer, and withholds its resources from its framework for the given time.
func (c *Core) rescindFor(o *offer.Offer, refusal time.Duration) {
	f := c.frameworks.Get(o.Framework)
	f.Counts.OffersRescinded++
	c.returnOffer(o, refusal)
	c.cycle.Request(c.now, o.Agent) // without a refusal, returnOffer requests no run
	c.send(f, rescindEvent(o.ID))
}

// rescindAll rescinds all offers and inverse offers for agent a.
func (c *Core) rescindAll(a *agent) {
	for _, o := range a.offers.Sorted() {
		c.rescind(o)
	}
	for _, o := range c.inverse.OutstandingOn(a.ID) {
		c.rescindInverse(o)
	}
}

// decline performs DECLINE. Offers that are no longer outstanding are ignored.
func (c *Core) decline(f *framework.Member, call *scheduler.Call_Decline) {
	for _, id := range call.GetOfferIds() {
		if o := f.Offers.Get(ids.OfferID(id.GetValue())); o != nil {
			f.Counts.OffersDeclined++
			refusal := offer.RefusalTime(call.GetFilters())
			c.offers.Remove(o)
			must(c.alloc.Release(c.now, allocator.Release{
				Framework: f.ID, Agent: o.Agent, Resources: o.Resources, Refuse: refusal, Declined: true, Gap: o.Gap,
			}))
			if refusal != 0 { // as in returnOffer
				c.cycle.Request(c.now, o.Agent)
			}
		}
	}
}
