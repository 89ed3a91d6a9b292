package offer

import (
	"errors"
	"fmt"
	"time"

	"mezzo/internal/timers"
	"mezzo/resources"
)

// Tracker has all outstanding offers. Create one with NewTracker.
type Tracker struct {
	all  List
	made uint64 // offers so far

	timers  *timers.Queue
	timeout time.Duration // time after which an offer expires; 0: never
	expired func(*Offer)
}

// NewTracker returns a Tracker without offers. It calls expired for each offer that is still
// outstanding after timeout; 0 means that offers don't expire.
func NewTracker(queue *timers.Queue, timeout time.Duration, expired func(*Offer)) *Tracker {
	return &Tracker{timers: queue, timeout: timeout, expired: expired}
}

// Agent contains the outstanding offers of one agent. Its zero value is empty. Only the Tracker changes it.
type Agent struct {
	List
	// Resources is the sum of the offers' resources.
	Resources resources.Resources
	last      encodedResources
}

// Add records o as outstanding from now on, and adds it to the offers of its framework (f) and of its agent (a).
func (t *Tracker) Add(now time.Time, o *Offer, f *List, a *Agent) {
	t.made++
	o.Made, o.number, o.framework, o.agent = now, t.made, f, a
	t.all.add(o)
	f.add(o)
	a.add(o)
	a.Resources = a.Resources.Add(o.Resources)
	if t.timeout > 0 {
		o.expiry = t.timers.After(now, t.timeout, func() { t.expired(o) })
	}
}

// Remove removes an outstanding offer. Its resources stay allocated to the framework: the caller uses or
// releases them.
func (t *Tracker) Remove(o *Offer) {
	t.timers.Stop(o.expiry)
	delete(t.all.offers, o.ID)
	delete(o.framework.offers, o.ID)
	delete(o.agent.offers, o.ID)
	o.agent.Resources = o.agent.Resources.MustSub(o.Resources)
}

// All returns all outstanding offers, the oldest first.
func (t *Tracker) All() []*Offer { return t.all.Sorted() }

// Check verifies the invariants of the package comment. It looks at everything, so it is for tests.
func (t *Tracker) Check() error {
	var problems []error
	sums := map[*Agent]resources.Resources{}
	for _, o := range t.All() {
		if o.framework.offers[o.ID] != o || o.agent.offers[o.ID] != o {
			problems = append(problems, fmt.Errorf("offer %s lacks a framework or an agent that has it", o.ID))
		}
		sums[o.agent] = sums[o.agent].Add(o.Resources)
	}
	for a, sum := range sums {
		if !sum.Equal(a.Resources) {
			problems = append(problems, fmt.Errorf("an agent counts %v as offered, but its offers have %v", a.Resources, sum))
		}
	}
	return errors.Join(problems...)
}
