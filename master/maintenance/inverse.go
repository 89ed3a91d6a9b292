package maintenance

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/allocator"
)

// InverseOffer asks a framework to leave an agent before its machine becomes unavailable.
// It is never changed.
type InverseOffer struct {
	ID             ids.OfferID
	Framework      ids.FrameworkID
	Agent          ids.AgentID
	URL            *v1.URL // URL of the agent's HTTP API
	Unavailability *v1.Unavailability

	number uint64 // inverse offers are ordered by when they were made
}

// Proto returns the inverse offer in the form of the v1 API. It asks for the whole agent,
// so it names no resources.
func (o *InverseOffer) Proto() *v1.InverseOffer {
	return &v1.InverseOffer{
		Id: o.ID.Proto(), Url: o.URL, FrameworkId: o.Framework.Proto(), AgentId: o.Agent.Proto(), Unavailability: o.Unavailability,
	}
}

// Answer is what a framework answered last when it was asked to leave an agent. It is never
// changed.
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

// InverseOffers is the outstanding inverse offers, and the answers to earlier ones, for the
// agents on scheduled machines. Create one with NewInverseOffers.
type InverseOffers struct {
	// agents has the registered agents on scheduled machines.
	agents map[ids.AgentID]*requests
	// outstanding has the inverse offers that were neither answered nor rescinded.
	outstanding map[ids.OfferID]*InverseOffer
	made        uint64 // inverse offers so far
}

// requests has the inverse offers and the answers for one agent.
//
// Invariant: a framework with an inverse offer has an answer too.
type requests struct {
	offers  map[ids.FrameworkID]*InverseOffer // the outstanding ones: at most one for each framework
	answers map[ids.FrameworkID]*Answer
}

// NewInverseOffers returns an InverseOffers without agents.
func NewInverseOffers() *InverseOffers {
	return &InverseOffers{agents: map[ids.AgentID]*requests{}, outstanding: map[ids.OfferID]*InverseOffer{}}
}

// Schedule notes that frameworks are to leave an agent. It forgets earlier answers: the
// time of the maintenance has changed.
func (i *InverseOffers) Schedule(agent ids.AgentID) {
	i.Unschedule(agent)
	i.agents[agent] = &requests{map[ids.FrameworkID]*InverseOffer{}, map[ids.FrameworkID]*Answer{}}
}

// Unschedule notes that frameworks may stay on an agent, or that the agent was removed.
func (i *InverseOffers) Unschedule(agent ids.AgentID) {
	for _, o := range i.On(agent) {
		i.Remove(o)
	}
	delete(i.agents, agent)
}

// IsEmpty reports whether frameworks may stay on all agents.
func (i *InverseOffers) IsEmpty() bool { return len(i.agents) == 0 }

// Agents returns the agents that frameworks are to leave, in the order of their ids.
func (i *InverseOffers) Agents() []ids.AgentID {
	if len(i.agents) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(i.agents))
}

// IsScheduled reports whether frameworks are to leave an agent.
func (i *InverseOffers) IsScheduled(agent ids.AgentID) bool { return i.agents[agent] != nil }

// MayAsk reports whether a framework should get an inverse offer of a scheduled agent now:
// it has none, and does not refuse them.
func (i *InverseOffers) MayAsk(now time.Time, agent ids.AgentID, framework ids.FrameworkID) bool {
	r := i.agents[agent]
	answer := r.answers[framework]
	return r.offers[framework] == nil && (answer == nil || !answer.refusedUntil.After(now))
}

// Add adds an inverse offer for which MayAsk is true.
func (i *InverseOffers) Add(now time.Time, o *InverseOffer) {
	i.made++
	o.number = i.made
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

// Answer replaces an inverse offer of framework by its answer, and returns the offer. It returns nil
// if there is none with this id: it may have been rescinded. refuse is how long the framework is not
// asked again.
func (i *InverseOffers) Answer(
	now time.Time, framework ids.FrameworkID, id ids.OfferID, status allocator.InverseOfferStatus_Status, refuse time.Duration,
) *InverseOffer {
	o := i.outstanding[id]
	if o == nil || o.Framework != framework {
		return nil
	}
	i.Remove(o)
	i.agents[o.Agent].answers[framework] = &Answer{Framework: framework, Status: status, At: now, refusedUntil: now.Add(refuse)}
	return o
}

// AskAgain ends all refusals of a framework. Its answers stay.
func (i *InverseOffers) AskAgain(framework ids.FrameworkID) {
	for _, r := range i.agents {
		if answer := r.answers[framework]; answer != nil {
			again := *answer
			again.refusedUntil = time.Time{}
			r.answers[framework] = &again
		}
	}
}

// Disconnect removes the inverse offers of a framework that lost its stream, and ends its
// refusals: it is asked again when it returns.
func (i *InverseOffers) Disconnect(framework ids.FrameworkID) {
	for _, r := range i.agents {
		if o := r.offers[framework]; o != nil {
			i.Remove(o)
		}
	}
	i.AskAgain(framework)
}

// Forget removes the answers of a disconnected framework that will not return.
func (i *InverseOffers) Forget(framework ids.FrameworkID) {
	for _, r := range i.agents {
		delete(r.answers, framework)
	}
}

// On returns the outstanding inverse offers of an agent, the oldest first.
func (i *InverseOffers) On(agent ids.AgentID) []*InverseOffer {
	r := i.agents[agent]
	if r == nil || len(r.offers) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(r.offers), byNumber)
}

// All returns the outstanding inverse offers of all agents, the oldest first.
func (i *InverseOffers) All() []*InverseOffer {
	if len(i.outstanding) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(i.outstanding), byNumber)
}

func byNumber(a, b *InverseOffer) int { return cmp.Compare(a.number, b.number) }

// Answers returns the answers of all frameworks about an agent, in the order of their ids.
func (i *InverseOffers) Answers(agent ids.AgentID) []*Answer {
	r := i.agents[agent]
	if r == nil {
		return nil
	}
	return slices.SortedFunc(maps.Values(r.answers), func(a, b *Answer) int { return cmp.Compare(a.Framework, b.Framework) })
}
