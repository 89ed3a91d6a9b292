// Package route decides when and where an agent tries to attach to a master next.
package route

import "time"

// MaxWait is the longest wait between two attempts.
// Source: mesos slave/constants.hpp, REGISTER_RETRY_INTERVAL_MAX.
const MaxWait = time.Minute

// maxNamed is how many redirects in a row the agent follows before it waits: two masters may each think
// that the other leads.
const maxNamed = 2

// Route is what an agent knows of its latest attempts.
type Route struct {
	factor   time.Duration // the base from which all waits are computed
	failures int           // attempts in a row that no master answered
	named    int           // attempts in a row that ended with the name of another master
	broken   string        // the master that did not answer last; "" after the next wait
}

// New returns the Route of an agent that has not tried yet. factor is the longest wait
// after a stream that worked.
func New(factor time.Duration) Route { return Route{factor: factor} }

// Ending is how an attempt ended.
type Ending struct {
	Welcomed bool          // the agent was attached
	Leader   string        // the master that leads, if another one answered
	ComeBack time.Duration // how long the master asked the agent to wait; 0 if it did not ask
}

// First returns the wait before the first attempt. random is in [0, 1).
func (r *Route) First(random float64) time.Duration { return Backoff(r.factor, 0, random) }

// Next returns the wait before the next attempt, and the master to attach to; "" leaves
// that to the detector. addr is the master of the attempt that ended, random is in [0, 1).
//
// Waits are spread, so that a master that begins to lead is not met by all its agents at once. They grow
// only if no master answers: a busy master tells the agent when to come back.
func (r *Route) Next(addr string, e Ending, random float64) (time.Duration, string) {
	switch {
	case e.Welcomed:
		*r = Route{factor: r.factor, broken: addr}
		return Backoff(r.factor, 0, random), ""
	case e.Leader != "" && e.Leader != r.broken && r.named < maxNamed:
		r.named++
		return Backoff(r.factor/4, 0, random), e.Leader
	case e.ComeBack > 0:
		*r = Route{factor: r.factor}
		return min(e.ComeBack, MaxWait) + Backoff(r.factor/8, 0, random), addr
	}
	r.failures++
	r.named, r.broken = 0, addr
	return Backoff(r.factor, r.failures, random), e.Leader
}

// Backoff returns the wait after so many failures in a row: at first anything below factor,
// then around twice as long each time, up to MaxWait.
func Backoff(factor time.Duration, failures int, random float64) time.Duration {
	if failures == 0 {
		return time.Duration(random * float64(factor))
	}
	b := MaxWait
	if shift := failures - 1; shift < 30 && factor<<shift < MaxWait {
		b = factor << shift
	}
	return b/2 + time.Duration(random*float64(b/2))
}
