package offer

import (
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/assert"
	"mezzo/internal/timers"
)

// Offer presents free resources of one agent to one framework, for one of its roles. It does not change after Tracker.Add.
type Offer struct {
	ID        ids.OfferID         // unique among all offers
	Framework ids.FrameworkID     // the framework that gets the offer
	Agent     ids.AgentID         // the agent that has the resources
	Role      string              // the role in which the framework may use them
	Resources resources.Resources // allocated to Role
	CreatedAt time.Time           // when the offer was made
	Executors []*v1.ExecutorID    // the executors of the framework on the agent, when the offer was made
	Gang      string              // the ID of the gang that the offer is for, or ""
	// Gap, Backfill and Awaited are as in allocator.Offer.
	Gap      bool
	Backfill time.Duration
	Awaited  []ids.AgentID
	// Account is the account of the framework, and Size what the offer counts against it; see allocator.SizeOf. After
	// Tracker.Add, only the Tracker changes them.
	Account string
	Size    int

	// These describe the agent, as of the time of the offer.

	Info           *v1.AgentInfo      // the agent's description
	URL            *v1.URL            // URL of its HTTP API
	Unavailability *v1.Unavailability // when its machine will be down; nil unless maintenance is scheduled
	RestartsOnly   bool               // see condition.RestartsOnly
	StatedOnly     bool               // see v1.Offer.StatedSizesOnly

	MaxTasks, MaxRevocableTasks *uint32 // as in v1.Offer; may be nil

	number uint64        // sequence number, in order of creation
	expiry *timers.Timer // nil if offers don't expire
	// framework and agent hold all outstanding offers of this offer's framework and agent. Both
	// include this offer until Tracker.Remove.
	framework *List
	agent     *Agent
}

// Proto returns the offer in the form of the v1 API.
func (o *Offer) Proto() *v1.Offer { return o.protoWith(o.Resources.Proto()) }

func (o *Offer) protoWith(list []*v1.Resource) *v1.Offer {
	p := &v1.Offer{
		Id:             o.ID.Proto(),
		FrameworkId:    o.Framework.Proto(),
		AgentId:        o.Agent.Proto(),
		Hostname:       o.Info.Hostname,
		Attributes:     o.Info.Attributes,
		Domain:         o.Info.Domain,
		Url:            o.URL,
		Unavailability: o.Unavailability,
		AllocationInfo: &v1.Resource_AllocationInfo{Role: proto.String(o.Role)},
		Resources:      list,
		ExecutorIds:    o.Executors,
	}
	p.MaxTasks, p.MaxRevocableTasks = o.MaxTasks, o.MaxRevocableTasks
	if o.RestartsOnly {
		p.RestartsOnly = new(true)
	}
	if o.StatedOnly {
		p.StatedSizesOnly = new(true)
	}
	if o.Gang != "" {
		p.GangId = &o.Gang
	}
	if o.Gap {
		p.Gap = &v1.DurationInfo{Nanoseconds: proto.Int64(o.Backfill.Nanoseconds())}
	}
	for _, id := range o.Awaited {
		p.AwaitedAgentIds = append(p.AwaitedAgentIds, id.Proto())
	}
	return p
}

// encodedResources caches the protobuf form of the resources in an agent's last offer, because after
// one framework declines, the next is usually offered the same resources. The first three fields are
// the cache key, and list is the cached value.
type encodedResources struct {
	resources resources.Resources
	multiRole bool
	format    resources.Format
	list      []*v1.Resource
}

// ProtoFor is like Proto, but adapts the offer to a framework's capabilities. Frameworks without
// MULTI_ROLE must not receive allocation_info. format selects the encoding of reservations, and must
// be resources.Legacy for frameworks without RESERVATION_REFINEMENT. The resources in the result are
// shared with other offers and must not be modified.
func (o *Offer) ProtoFor(multiRole bool, format resources.Format) *v1.Offer {
	cache := &o.agent.encoded
	if cache.multiRole != multiRole || cache.format != format || !cache.resources.Equal(o.Resources) {
		res := o.Resources
		if !multiRole {
			res = res.Unallocated()
		}
		list, err := res.ProtoAs(format)
		assert.That(err == nil, "offer %s has resources that its framework does not understand: %v", o.ID, err)
		*cache = encodedResources{resources: o.Resources, multiRole: multiRole, format: format, list: list}
	}
	p := o.protoWith(cache.list)
	if !multiRole {
		p.AllocationInfo = nil
	}
	return p
}
