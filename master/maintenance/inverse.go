package maintenance

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/allocator"
)

// InverseOffer asks a framework to leave an agent before its machine becomes unavailable. It is immutable once added.
type InverseOffer struct {
	ID             ids.OfferID
	Framework      ids.FrameworkID
	Agent          ids.AgentID
	URL            *v1.URL // URL of the agent's HTTP API
	Unavailability *v1.Unavailability

	seq uint64 // sequence number, for sorting by age
}

// Proto returns the inverse offer in the form of the v1 API.
func (o *InverseOffer) Proto() *v1.InverseOffer {
	return &v1.InverseOffer{
		Id: o.ID.Proto(), Url: o.URL, FrameworkId: o.Framework.Proto(), AgentId: o.Agent.Proto(), Unavailability: o.Unavailability,
	}
}

// Answer is a framework's latest response to the inverse offers for one agent. It is immutable.
type Answer struct {
	Framework ids.FrameworkID
	Status    allocator.InverseOfferStatus_Status // UNKNOWN until the framework answers
	At        time.Time                           // when the framework answered; until then, when it was first asked

	refusedUntil time.Time // the framework does not want to be asked before this time
}

// Proto returns the answer in the form of the v1 API.
func (a *Answer) Proto() *allocator.InverseOfferStatus {
	return &allocator.InverseOfferStatus{
		Status:      a.Status.Enum(),
		FrameworkId: a.Framework.Proto(),
		Timestamp:   &v1.TimeInfo{Nanoseconds: proto.Int64(a.At.UnixNano())},
	}
}

// InverseOffers tracks outstanding inverse offers and the frameworks' answers, for agents whose
// machines are scheduled for maintenance. The master's core creates and sends the offers. The zero
// value is not usable; call NewInverseOffers.
type InverseOffers struct {
	// agents contains the registered agents on scheduled machines.
	agents map[ids.AgentID]*scheduledAgent
	// outstanding contains the inverse offers that were neither answered nor rescinded.
	outstanding map[ids.OfferID]*InverseOffer
	lastSeq     uint64 // sequence number of the newest inverse offer
}

// scheduledAgent holds the inverse offers and the answers for one agent.
//
// Invariant: a framework with an inverse offer also has an Answer, possibly with status UNKNOWN.
type scheduledAgent struct {
	offers  map[ids.FrameworkID]*InverseOffer // the outstanding ones: at most one for each framework
	answers map[ids.FrameworkID]*Answer
}

// NewInverseOffers returns an InverseOffers without agents.
func NewInverseOffers() *InverseOffers {
	return &InverseOffers{agents: map[ids.AgentID]*scheduledAgent{}, outstanding: map[ids.OfferID]*InverseOffer{}}
}

// Schedule marks an agent as scheduled for maintenance. It discards the agent's inverse offers and
// answers, because they refer to an earlier maintenance window.
func (i *InverseOffers) Schedule(agent ids.AgentID) {
	i.Unschedule(agent)
	i.agents[agent] = &scheduledAgent{offers: map[ids.FrameworkID]*InverseOffer{}, answers: map[ids.FrameworkID]*Answer{}}
}

// Unschedule discards the inverse offers and answers for an agent that was removed or is no longer
// scheduled for maintenance.
func (i *InverseOffers) Unschedule(agent ids.AgentID) {
	for _, o := range i.OutstandingOn(agent) {
		i.Remove(o)
	}
	delete(i.agents, agent)
}

// IsEmpty reports whether no agent is scheduled for maintenance.
func (i *InverseOffers) IsEmpty() bool { return len(i.agents) == 0 }

// Agents returns the agents that are scheduled for maintenance, sorted by ID.
func (i *InverseOffers) Agents() []ids.AgentID {
	if len(i.agents) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(i.agents))
}

// IsScheduled reports whether an agent is scheduled for maintenance.
func (i *InverseOffers) IsScheduled(agent ids.AgentID) bool { return i.agents[agent] != nil }

// MayAsk reports whether a framework may be sent an inverse offer for an agent now: none is
// outstanding, and the refusal period of its last answer has expired. The agent must be scheduled.
func (i *InverseOffers) MayAsk(now time.Time, agent ids.AgentID, framework ids.FrameworkID) bool {
	r := i.agents[agent]
	answer := r.answers[framework]
	return r.offers[framework] == nil && (answer == nil || !answer.refusedUntil.After(now))
}

// Add adds an inverse offer for which MayAsk is true.
func (i *InverseOffers) Add(now time.Time, o *InverseOffer) {
	i.lastSeq++
	o.seq = i.lastSeq
	r := i.agents[o.Agent]
	i.outstanding[o.ID], r.offers[o.Framework] = o, o
	if r.answers[o.Framework] == nil {
		r.answers[o.Framework] = &Answer{Framework: o.Framework, Status: allocator.InverseOfferStatus_UNKNOWN, At: now}
	}
}

// Remove removes an inverse offer and reports whether it was outstanding. The last answer
// stays.
func (i *InverseOffers) Remove(o *InverseOffer) bool {
	if i.outstanding[o.ID] != o {
		return false
	}
	delete(i.outstanding, o.ID)
	delete(i.agents[o.Agent].offers, o.Framework)
	return true
}

// Answer records a framework's response to an inverse offer, and removes and returns the offer. It
// returns nil if the framework has no such offer, for example because it was rescinded. The
// framework is not asked about this agent again until refusalPeriod has passed.
func (i *InverseOffers) Answer(
	now time.Time, framework ids.FrameworkID, id ids.OfferID, status allocator.InverseOfferStatus_Status, refusalPeriod time.Duration,
) *InverseOffer {
	o := i.outstanding[id]
	if o == nil || o.Framework != framework {
		return nil
	}
	i.Remove(o)
	i.agents[o.Agent].answers[framework] = &Answer{Framework: framework, Status: status, At: now, refusedUntil: now.Add(refusalPeriod)}
	return o
}

// AskAgain cancels all refusal periods of a framework, but keeps its answers.
func (i *InverseOffers) AskAgain(framework ids.FrameworkID) {
	for _, r := range i.agents {
		if answer := r.answers[framework]; answer != nil {
			updated := *answer
			updated.refusedUntil = time.Time{}
			r.answers[framework] = &updated
		}
	}
}

// Disconnect removes the inverse offers of a framework that has disconnected. It also cancels the
// refusal periods, so that the framework is asked again when it reconnects.
func (i *InverseOffers) Disconnect(framework ids.FrameworkID) {
	for _, r := range i.agents {
		if o := r.offers[framework]; o != nil {
			i.Remove(o)
		}
	}
	i.AskAgain(framework)
}

// Forget removes the answers of a framework that will not return. Disconnect must already have
// removed its inverse offers.
func (i *InverseOffers) Forget(framework ids.FrameworkID) {
	for _, r := range i.agents {
		delete(r.answers, framework)
	}
}

// OutstandingOn returns the outstanding inverse offers of an agent, the oldest first.
func (i *InverseOffers) OutstandingOn(agent ids.AgentID) []*InverseOffer {
	r := i.agents[agent]
	if r == nil || len(r.offers) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(r.offers), bySeq)
}

// All returns the outstanding inverse offers of all agents, the oldest first.
func (i *InverseOffers) All() []*InverseOffer {
	if len(i.outstanding) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(i.outstanding), bySeq)
}

func bySeq(a, b *InverseOffer) int { return cmp.Compare(a.seq, b.seq) }

// Answers returns all answers for an agent, sorted by framework ID.
func (i *InverseOffers) Answers(agent ids.AgentID) []*Answer {
	r := i.agents[agent]
	if r == nil {
		return nil
	}
	return slices.SortedFunc(maps.Values(r.answers), func(a, b *Answer) int { return cmp.Compare(a.Framework, b.Framework) })
}
