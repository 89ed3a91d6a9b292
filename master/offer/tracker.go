package offer

import (
	"errors"
	"fmt"
	"time"

	"mezzo/api/mesos/resources"
	"mezzo/internal/timers"
)

// Tracker records all outstanding offers and runs their expiry timers. It also keeps the offer lists
// of frameworks and agents up to date. Create one with NewTracker.
type Tracker struct {
	all        List
	lastNumber uint64 // sequence number of the newest offer; these numbers sort offers by age
	// sizes has the sum of Offer.Size for each account, unless that is 0.
	sizes map[string]int

	timers   *timers.Queue
	timeout  time.Duration // time after which an offer expires; 0: never
	onExpiry func(*Offer)

	reviewEvery time.Duration // time between two calls of review for one offer; 0: it is never called
	review      func(*Offer)
}

// NewTracker returns an empty Tracker. It calls onExpiry for each offer that is still outstanding
// after the timeout, and onExpiry is responsible for removing the offer. If timeout is 0, offers never
// expire.
func NewTracker(queue *timers.Queue, timeout time.Duration, onExpiry func(*Offer)) *Tracker {
	return &Tracker{timers: queue, timeout: timeout, onExpiry: onExpiry, sizes: map[string]int{}}
}

// Review makes the Tracker call review at the given interval for each offer, until the offer expires or is
// removed, possibly by review. Offers that never expire are never reviewed.
func (t *Tracker) Review(every time.Duration, review func(*Offer)) {
	t.reviewEvery, t.review = every, review
}

// Agent contains the outstanding offers of one agent. Its zero value is empty. Only the Tracker changes it.
type Agent struct {
	List
	// Resources is the sum of the offers' resources.
	Resources resources.Resources
	encoded   encodedResources // caches the protobuf form of the last offer's resources
}

// Add records o as outstanding from now on, and adds it to the offers of its framework (f) and of its agent (a).
func (t *Tracker) Add(now time.Time, o *Offer, f *List, a *Agent) {
	t.lastNumber++
	o.CreatedAt = now
	o.number = t.lastNumber
	o.framework = f
	o.agent = a
	t.all.add(o)
	f.add(o)
	if o.hasRegular() {
		f.regular++
	}
	a.add(o)
	t.count(o.Account, o.Size)
	a.Resources = a.Resources.Add(o.Resources)
	if t.timeout > 0 {
		t.startTimer(o, 0)
	}
}

// startTimer starts the timer for the next review of an offer of the given age, or for its expiry if that comes first.
func (t *Tracker) startTimer(o *Offer, age time.Duration) {
	next := age + t.reviewEvery
	if t.reviewEvery == 0 || next >= t.timeout {
		o.expiry = t.timers.After(o.CreatedAt, t.timeout, func() { t.onExpiry(o) })
		return
	}
	o.expiry = t.timers.After(o.CreatedAt, next, func() {
		t.startTimer(o, next) // first, so that Remove stops it
		t.review(o)
	})
}

// Remove removes an outstanding offer. Its resources stay allocated to the framework: the caller uses or
// releases them.
func (t *Tracker) Remove(o *Offer) {
	t.timers.Stop(o.expiry)
	delete(t.all.offers, o.ID)
	delete(o.framework.offers, o.ID)
	if o.hasRegular() {
		o.framework.regular--
	}
	delete(o.agent.offers, o.ID)
	t.count(o.Account, -o.Size)
	o.agent.Resources = o.agent.Resources.MustSub(o.Resources)
}

func (t *Tracker) count(account string, size int) {
	if t.sizes[account] += size; t.sizes[account] == 0 {
		delete(t.sizes, account)
	}
}

// SizeOf returns the sum of the sizes of an account's outstanding offers.
func (t *Tracker) SizeOf(account string) int { return t.sizes[account] }

// Grow adds n to the size of each offer of an agent, whose resources have become more numerous.
func (t *Tracker) Grow(a *Agent, n int) {
	for o := range a.All() {
		o.Size += n
		t.count(o.Account, n)
	}
}

// All returns all outstanding offers, the oldest first.
func (t *Tracker) All() []*Offer { return t.all.Sorted() }

// Check verifies that each offer is listed by its framework and its agent, and that each agent's
// Resources is the sum of its offers. It scans all offers, so it is meant for tests only.
func (t *Tracker) Check() error {
	var problems []error
	sums := map[*Agent]resources.Resources{}
	for _, o := range t.All() {
		if o.framework.offers[o.ID] != o || o.agent.offers[o.ID] != o {
			problems = append(problems, fmt.Errorf("offer %s is missing from the list of its framework or agent", o.ID))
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
