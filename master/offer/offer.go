package offer

import (
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/assert"
	"mezzo/internal/timers"
	"mezzo/resources"
)

// Offer presents free resources of one agent to one framework, for one of its roles. It does not change after Tracker.Add.
type Offer struct {
	ID        ids.OfferID         // no other offer has it
	Framework ids.FrameworkID     // the framework that gets the offer
	Agent     ids.AgentID         // the agent that has the resources
	Role      string              // the role in which the framework may use them
	Resources resources.Resources // allocated to Role
	Made      time.Time           // when the offer was made
	Executors []*v1.ExecutorID    // the executors of the framework on the agent, when the offer was made

	// These describe the agent, as of the time of the offer.

	Info           *v1.AgentInfo      // the agent's description
	URL            *v1.URL            // URL of its HTTP API
	Unavailability *v1.Unavailability // when its machine will be down; nil unless maintenance is scheduled

	number uint64        // Offers are ordered by when they were made.
	expiry *timers.Timer // nil if offers don't expire
	// framework and agent have the offer until it is removed.
	framework *List
	agent     *Agent
}

// Proto returns the offer in the form of the v1 API.
func (o *Offer) Proto() *v1.Offer { return o.protoWith(o.Resources.Proto()) }

func (o *Offer) protoWith(list []*v1.Resource) *v1.Offer {
	return &v1.Offer{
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
}

// encodedResources caches the resources of an agent's last offer as messages: when one
// framework declines, the next one is usually offered the same.
type encodedResources struct {
	resources resources.Resources
	multiRole bool
	format    resources.Format
	list      []*v1.Resource
}

// ProtoFor returns the offer as a framework understands it: frameworks without MULTI_ROLE must not
// receive allocation_info, and format depends on RESERVATION_REFINEMENT.
func (o *Offer) ProtoFor(multiRole bool, format resources.Format) *v1.Offer {
	last := &o.agent.last
	if last.multiRole != multiRole || last.format != format || !last.resources.Equal(o.Resources) {
		res := o.Resources
		if !multiRole {
			res = res.Unallocated()
		}
		list, err := res.ProtoAs(format)
		assert.That(err == nil, "offer %s has resources that its framework does not understand: %v", o.ID, err)
		*last = encodedResources{o.Resources, multiRole, format, list}
	}
	p := o.protoWith(last.list)
	if !multiRole {
		p.AllocationInfo = nil
	}
	return p
}
