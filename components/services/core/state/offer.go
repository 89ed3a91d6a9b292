package state

import (
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
	"mezzo/client/scheduler"
	"mezzo/components/services/core/constraint"
	"mezzo/components/services/core/effect"
)

const (
	// reviveInterval is the least time between two REVIVE calls, since each makes the master offer all agents again.
	reviveInterval = 200 * time.Millisecond
	// hurriedInterval, for each agent, replaces it if that is shorter and a person may be waiting.
	hurriedInterval = 200 * time.Microsecond
)

// demand is what the core has told the master about its need for offers.
type demand struct {
	offering bool      // the framework is not suppressed
	stale    bool      // an offer that was declined may be useful now
	revived  time.Time // of the last REVIVE
	hurried  bool      // a person may have begun to wait since then
}

// ReviveOffers records that an offer that was declined may be useful now.
func (st *Store) ReviveOffers() { st.demand.stale = true }

// HurryOffers shortens the wait before the next REVIVE, because a person may be waiting.
func (st *Store) HurryOffers() { st.demand.hurried = true }

// AskForOffers revives or suppresses the framework. needed is set if something other than a slot or a resize waits for an offer.
func (st *Store) AskForOffers(needed bool) {
	d := &st.demand
	next := d.revived.Add(reviveInterval)
	if d.hurried {
		next = d.revived.Add(min(reviveInterval, hurriedInterval*time.Duration(len(st.Cluster.Nodes))))
	}
	switch {
	case len(st.Wanting)+len(st.Cluster.Growing) == 0 && !needed:
		st.Effects.Suppress = d.offering
		d.offering = false
	case d.offering && !d.stale:
	case st.Now.Before(next) && !st.Now.Before(d.revived):
		st.WakeAt(next)
	default:
		st.Effects.Revive = true
		*d = demand{offering: true, revived: st.Now}
	}
}

// AddOffers keeps offers until AnswerOffers.
func (st *Store) AddOffers(offers []*v1.Offer) {
	k := &st.Cluster
	var changed []*Node
	for _, o := range offers {
		n := k.EnsureNode(o.GetAgentId().GetValue(), o.GetHostname())
		port := n.Port
		if port == 0 {
			port = o.GetUrl().GetAddress().GetPort()
		}
		if n.describe(constraint.NewAgent(n.ID, o.GetHostname(), o.GetDomain(), o.GetAttributes()), port, Active, o.GetUnavailability()) {
			changed = append(changed, n)
		}
		if len(n.offers) == 0 {
			k.Offered = append(k.Offered, n)
			n.Free = nil
		}
		n.offers = append(n.offers, o)
		n.OfferedAt = st.Now
		n.Free = n.Free.Add(Plain(o.GetResources()))
		n.OfferedMem = n.Free.Get("mem")
		if !n.Total.Contains(n.Free) {
			n.Total = n.Total.Max(n.Free)
			k.Largest = k.Largest.Max(n.Total)
		}
	}
	st.NodesChanged(changed)
}

// Rescind forgets the offer with an ID.
func (k *Cluster) Rescind(id string) {
	for i, n := range k.Offered {
		at := slices.IndexFunc(n.offers, func(o *v1.Offer) bool { return o.GetId().GetValue() == id })
		if at < 0 {
			continue
		}
		n.Free = n.Free.Minus(Plain(n.offers[at].GetResources()))
		n.offers = slices.Delete(n.offers, at, at+1)
		if len(n.offers) == 0 {
			k.Offered = slices.Delete(k.Offered, i, i+1)
		}
		return
	}
}

func (k *Cluster) dropOffers() {
	for _, n := range k.Offered {
		n.offers, n.Launches, n.launched, n.resizes = nil, nil, nil, nil
	}
	k.Offered = nil
}

// HasOffers reports whether the agent is on offer.
func (n *Node) HasOffers() bool { return len(n.offers) > 0 }

// Offers reports whether the agent's offers have room for some resources.
func (n *Node) Offers(needs resources.Quantities) bool {
	return n.HasOffers() && n.Free.Contains(needs)
}

// Take keeps some of the agent's offered resources from all later tasks of this Flush.
func (n *Node) Take(q resources.Quantities) { n.Free = n.Free.Minus(q) }

// AddLaunch launches a task with the agent's offers. The caller may complete the result until the next launch.
func (n *Node) AddLaunch(t *Task) *effect.Launch {
	v := t.Version
	n.Take(t.Needs)
	n.launched = append(n.launched, t)
	n.Launches = append(n.Launches, effect.Launch{
		Task: t.ID, Project: t.Service().Project, Spec: v.Spec, Version: v.Number, Hash: v.Hash, Grant: v.Grant(),
		Slot: t.Slot.Number, Size: ShowSize(t.Size, &v.Spec.Task.Size),
	})
	return &n.Launches[len(n.Launches)-1]
}

// AddResize lets a task grow by gain, with the agent's offers.
func (n *Node) AddResize(r effect.Resize, gain resources.Quantities) {
	n.Take(gain)
	n.resizes = append(n.resizes, r)
}

// AnswerOffers accepts the offers of the agents that have got launches or resizes, and declines the others. marked is as in Accept.
func (st *Store) AnswerOffers(marked bool) {
	k, declined := &st.Cluster, &st.Effects.Decline
	if marked {
		declined = &st.Effects.DeclineMarked
	}
	for _, n := range k.Offered {
		var ids []string
		for _, o := range n.offers {
			ids = append(ids, o.GetId().GetValue())
		}
		if len(n.Launches)+len(n.resizes) == 0 {
			*declined = append(*declined, ids...)
			continue
		}
		wants := make([]map[string]float64, len(n.Launches))
		for i, t := range n.launched {
			wants[i] = map[string]float64{}
			for _, q := range t.Needs {
				wants[i][q.Name] = q.Amount.Float()
			}
		}
		picked, ok := scheduler.TakeAll(n.pooled(), wants...)
		if !ok {
			panic("services/core: the tasks don't fit into the offers of agent " + n.ID)
		}
		for i := range n.Launches {
			n.Launches[i].Resources = RestoreRevocable(picked[i])
		}
		accept := effect.Accept{Offers: ids, Agent: n.ID, Host: n.Host, Launches: n.Launches, Resizes: n.resizes, Marked: marked}
		st.Effects.Accept = append(st.Effects.Accept, accept)
	}
	k.dropOffers()
}

// The core counts revocable CPUs and memory under these names, which no resource of an agent can have.
const (
	RevocablePrefix = "revocable "
	RevocableCPUs   = RevocablePrefix + "cpus"
	RevocableMem    = RevocablePrefix + "mem"
)

// Plain sums the resources that tasks can take: scalars that are not volumes. Of revocable ones, only CPUs and memory count.
func Plain(list []*v1.Resource) (sum resources.Quantities) {
	for _, r := range list {
		amount := resources.Scalar(math.Round(r.GetScalar().GetValue() * 1000))
		r = renameRevocable(r)
		ordinary := r.Disk == nil && r.Shared == nil && r.Revocable == nil
		if amount > 0 && ordinary {
			sum = sum.Add(resources.Quantities{{Name: r.GetName(), Amount: amount}})
		}
	}
	return sum
}

// pooled returns one offer with the resources of all offers of the agent.
func (n *Node) pooled() *v1.Offer {
	all := &v1.Offer{}
	for _, o := range n.offers {
		for _, r := range o.GetResources() {
			all.Resources = append(all.Resources, renameRevocable(r))
		}
	}
	return all
}

// renameRevocable returns revocable CPUs or memory as a plain resource with RevocablePrefix, and any other resource as it is.
func renameRevocable(r *v1.Resource) *v1.Resource {
	if r.Revocable != nil && (r.GetName() == "cpus" || r.GetName() == "mem") {
		r = proto.CloneOf(r)
		r.Name, r.Revocable = new(RevocablePrefix+r.GetName()), nil
	}
	return r
}

// RestoreRevocable undoes renameRevocable in place.
func RestoreRevocable(list []*v1.Resource) []*v1.Resource {
	for _, r := range list {
		if name, ok := strings.CutPrefix(r.GetName(), RevocablePrefix); ok {
			r.Name, r.Revocable = &name, &v1.Resource_RevocableInfo{}
		}
	}
	return list
}
