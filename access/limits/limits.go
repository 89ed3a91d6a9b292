// Package limits bounds how many calls per second the frameworks of a principal may send. Package ledger has the other limits.
//
// Rates are configured with --rate_limits, as in Mesos. Calls that exceed the rate wait in a FIFO
// queue. If the queue is at capacity, further calls are rejected.
//
//	the principal spark may send 10 calls per second, and 2 calls may wait
//	  → of 4 calls that come at once, the first is served, two wait for 0.1 and 0.2 s,
//	    and the last is refused
//
//mezzo:pure package
package limits

import (
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

// DefaultCapacity is how many calls may wait if the operator sets a rate without a capacity.
const DefaultCapacity = 1000

// CheckRates validates the value of --rate_limits, which may be nil.
//
// Errors: errs.Invalid.
func CheckRates(rates *v1.RateLimits) error {
	if rates == nil {
		return nil
	}
	seen := map[string]bool{}
	for _, l := range rates.GetLimits() {
		switch principal := l.GetPrincipal(); {
		case principal == "":
			return fmt.Errorf("a limit has no principal: %w", errs.Invalid)
		case seen[principal]:
			return fmt.Errorf("there are two limits for the principal %q: %w", principal, errs.Invalid)
		case l.Qps != nil && !(l.GetQps() > 0): // unlike <= 0, this also rejects NaN
			return fmt.Errorf("qps of the principal %q is %g, want a number above 0, or none for no limit: %w",
				principal, l.GetQps(), errs.Invalid)
		}
		seen[l.GetPrincipal()] = true
	}
	if rates.AggregateDefaultQps != nil && !(rates.GetAggregateDefaultQps() > 0) {
		return fmt.Errorf("aggregate_default_qps is %g, want a number above 0: %w", rates.GetAggregateDefaultQps(), errs.Invalid)
	}
	return nil
}

// Tracker enforces --rate_limits. Callers without a principal share the default rate (aggregate_default_qps) with all
// principals that the rates don't name. It never blocks, and is not safe for concurrent use.
type Tracker struct {
	queues     map[string]*queue // one for each principal that Rates names; a nil queue is unlimited
	others     *queue            // shared by all other frameworks; nil: unlimited
	principals map[string]*usage // idle ones are evicted when the map reaches evictionThreshold
}

// New returns an empty Tracker. The rates, which may be nil, must have passed CheckRates.
func New(r *v1.RateLimits) *Tracker {
	t := &Tracker{queues: map[string]*queue{}, principals: map[string]*usage{}}
	if r != nil {
		for _, l := range r.GetLimits() {
			t.queues[l.GetPrincipal()] = newQueue(l.Qps, l.Capacity)
		}
		t.others = newQueue(r.AggregateDefaultQps, r.AggregateDefaultCapacity)
	}
	return t
}

// queue counts the calls that wait because of one rate limit.
type queue struct {
	limiter  *rate.Limiter
	capacity uint64 // maximum number of waiting calls
	waiting  uint64 // current number of waiting calls
}

// newQueue returns the queue for a rate limit, or nil (unlimited) if qps is nil. It allows no
// bursts.
func newQueue(qps *float64, capacity *uint64) *queue {
	if qps == nil {
		return nil
	}
	q := &queue{limiter: rate.NewLimiter(rate.Limit(*qps), 1), capacity: DefaultCapacity}
	if capacity != nil {
		q.capacity = *capacity
	}
	return q
}

// queueOf returns the queue for a principal's calls, or nil if they need not wait.
func (t *Tracker) queueOf(principal string) *queue {
	if q, named := t.queues[principal]; named {
		return q
	}
	return t.others
}

// usage holds the counters of one principal.
type usage struct {
	received, processed uint64 // calls that were not refused, and those of them that no longer wait
}

// evictionThreshold is the number of tracked principals at which the Tracker evicts the idle ones.
const evictionThreshold = 10_000

// usageOf returns a principal's counters, creating them if needed.
func (t *Tracker) usageOf(principal string) *usage {
	u := t.principals[principal]
	if u == nil {
		if len(t.principals) >= evictionThreshold {
			for name, old := range t.principals {
				if old.received == old.processed {
					delete(t.principals, name)
				}
			}
		}
		u = &usage{}
		t.principals[principal] = u
	}
	return u
}

// Arrive counts a call of a principal's framework, and returns how long it has to wait for its
// turn. If the delay is not 0, the caller must call Leave when the wait is over.
//
// Errors: errs.Exhausted if too many calls wait.
func (t *Tracker) Arrive(now time.Time, principal string) (time.Duration, error) {
	u, q := t.usageOf(principal), t.queueOf(principal)
	if q != nil {
		reservation := q.limiter.ReserveN(now, 1)
		if wait := reservation.DelayFrom(now); wait > 0 {
			if q.waiting >= q.capacity {
				reservation.CancelAt(now)
				return 0, fmt.Errorf("%s may send %g calls per second, and %d calls are already waiting: "+
					"reduce the rate, or ask the operator to raise --rate_limits: %w",
					t.senders(principal), float64(q.limiter.Limit()), q.waiting, errs.Exhausted)
			}
			q.waiting++
			u.received++
			return wait, nil
		}
	}
	u.received++
	u.processed++
	return 0, nil
}

// senders describes, for an error message, the principals that share this principal's queue.
func (t *Tracker) senders(principal string) string {
	if _, named := t.queues[principal]; named {
		return principal
	}
	return "all frameworks without a limit of their own together"
}

// Leave removes a call from the queue, after its delay has passed or its client has disconnected.
func (t *Tracker) Leave(principal string) {
	t.queueOf(principal).waiting--
	t.usageOf(principal).processed++
}

// Count is the number of calls that a principal's frameworks sent.
type Count struct {
	Received  uint64 // all calls, except for those that were refused because too many waited
	Processed uint64 // those that no longer wait
}

// Counts returns the call counts by principal. Idle principals may have been evicted; see evictionThreshold.
func (t *Tracker) Counts() map[string]Count {
	out := make(map[string]Count, len(t.principals))
	for name, u := range t.principals {
		if name != "" && u.received > 0 {
			out[name] = Count{Received: u.received, Processed: u.processed}
		}
	}
	return out
}
