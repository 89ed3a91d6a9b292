//mezzo:pure file
package masterlink

import (
	"time"

	"mezzo/internal/liveness/backoff"
)

// This file decides which master an agent connects to next, and how long it waits first. It is
// pure: the agent's connection loop (agent/link.go) reports each result and supplies the random
// numbers.

// MaxWait is the longest wait between two attempts, whatever the cluster's size and the settings.
// Source: mesos slave/constants.hpp, REGISTER_RETRY_INTERVAL_MAX.
const MaxWait = time.Minute

// maxRejectedWait caps the backoff of an agent that the leader rejects. That rarely ends by itself,
// and each attempt makes the leader read a Hello and log a warning.
const maxRejectedWait = 10 * time.Second

// maxRedirects is the number of consecutive redirects that the agent follows before it backs off.
// The limit is needed because two masters may each believe that the other is the leader.
const maxRedirects = 2

// Route is the retry state of an agent's connection to the masters.
type Route struct {
	factor     time.Duration // the base from which all waits are computed
	failures   int           // consecutive failed attempts; determines the backoff
	redirects  int           // consecutive redirects followed
	lastFailed string        // master whose connection last failed or broke; cleared by a RetryAfter wait
}

// NewRoute returns the Route of an agent that has not tried to connect yet. factor is the base of the
// backoff, and the longest wait after an established connection breaks.
func NewRoute(factor time.Duration) Route { return Route{factor: factor} }

// Outcome describes how a connection attempt ended. The zero value means that no master answered.
type Outcome struct {
	Welcomed   bool          // the master had accepted the agent before the connection broke
	Leader     string        // address of the leader, if a master named it
	RetryAfter time.Duration // how long the master asked the agent to wait; 0 if it did not ask
	Rejected   bool          // the leader has read the agent's Hello and did not accept it
	// Spread is the time over which the cluster's agents should spread their attempts. It grows with
	// their number, and is 0 if that is unknown.
	Spread time.Duration
}

// First returns the wait before the first attempt. random is in [0, 1).
func (r *Route) First(random float64) time.Duration { return jitter(r.factor, random) }

// Next records that the attempt to connect to addr ended with o. It returns the wait before the next
// attempt and the address to try, or "" if the caller should ask its leader detector. random must be
// in [0, 1).
//
// All waits have jitter, so that the agents don't all connect to a new leader at once. The backoff
// grows only after failures. A busy master instead tells the agent when to retry.
func (r *Route) Next(addr string, o Outcome, random float64) (time.Duration, string) {
	switch {
	case o.Welcomed:
		// An established connection broke. Reset the backoff and go to the leader, if it is known.
		*r = Route{factor: r.factor, lastFailed: addr}
		return jitter(r.factor, random), o.Leader
	case o.Leader != "" && o.Leader != r.lastFailed && r.redirects < maxRedirects:
		// Follow the redirect promptly. This does not apply if it points to the master that just
		// failed, because the sender may not have noticed that failure yet.
		r.redirects++
		return jitter(r.factor/4, random), o.Leader
	case o.RetryAfter > 0:
		// The master is alive. Forget earlier failures and retry after the requested wait, plus jitter.
		*r = Route{factor: r.factor}
		return min(o.RetryAfter, MaxWait) + jitter(r.factor/8, random), addr
	}
	// No master answered, or the redirect is suspect. Back off, and then follow the redirect, if any.
	r.failures++
	r.redirects, r.lastFailed = 0, addr
	longest := max(backoff.Cluster.Max, r.factor, o.Spread)
	if o.Rejected {
		longest = max(longest, maxRejectedWait)
	}
	return backoff.Policy{Min: r.factor, Max: min(longest, MaxWait)}.Wait(r.failures, random), o.Leader
}

// jitter returns a wait in [0, limit).
func jitter(limit time.Duration, random float64) time.Duration {
	return time.Duration(random * float64(limit))
}
