// Package route decides which master an agent connects to next, and how long it waits first. It is
// pure: the agent's connection loop (agent/link.go) reports each result and supplies the random
// numbers.
package route

import "time"

// MaxWait is the longest wait between two attempts.
// Source: mesos slave/constants.hpp, REGISTER_RETRY_INTERVAL_MAX.
const MaxWait = time.Minute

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

// New returns the Route of an agent that has not tried to connect yet. factor is the base of the
// backoff, and the longest wait after an established connection breaks.
func New(factor time.Duration) Route { return Route{factor: factor} }

// Outcome describes how a connection attempt ended. The zero value means that no master answered.
type Outcome struct {
	Welcomed   bool          // the master had accepted the agent before the connection broke
	Leader     string        // address of the leader, if the master redirected the agent
	RetryAfter time.Duration // how long the master asked the agent to wait; 0 if it did not ask
}

// First returns the wait before the first attempt. random is in [0, 1).
func (r *Route) First(random float64) time.Duration { return Backoff(r.factor, 0, random) }

// Next records that the attempt to connect to addr ended with o. It returns the wait before the next
// attempt and the address to try, or "" if the caller should ask its leader detector. random must be
// in [0, 1).
//
// All waits have jitter, so that the agents don't all connect to a new leader at once. The backoff
// grows only after failures. A busy master instead tells the agent when to retry.
func (r *Route) Next(addr string, o Outcome, random float64) (time.Duration, string) {
	switch {
	case o.Welcomed:
		// An established connection broke. Reset the backoff and look for the leader again.
		*r = Route{factor: r.factor, lastFailed: addr}
		return Backoff(r.factor, 0, random), ""
	case o.Leader != "" && o.Leader != r.lastFailed && r.redirects < maxRedirects:
		// Follow the redirect promptly. This does not apply if it points to the master that just
		// failed, because the sender may not have noticed that failure yet.
		r.redirects++
		return Backoff(r.factor/4, 0, random), o.Leader
	case o.RetryAfter > 0:
		// The master is alive. Forget earlier failures and retry after the requested wait, plus jitter.
		*r = Route{factor: r.factor}
		return min(o.RetryAfter, MaxWait) + Backoff(r.factor/8, 0, random), addr
	}
	// No master answered, or the redirect is suspect. Back off, and then follow the redirect, if any.
	r.failures++
	r.redirects, r.lastFailed = 0, addr
	return Backoff(r.factor, r.failures, random), o.Leader
}

// Backoff returns the wait after the given number of consecutive failures: exponential backoff with
// jitter. Without failures, the wait is in [0, factor). After n failures it is in [c/2, c), where c
// is factor·2^(n-1), capped at MaxWait.
func Backoff(factor time.Duration, failures int, random float64) time.Duration {
	if failures == 0 {
		return time.Duration(random * float64(factor))
	}
	ceiling := MaxWait
	if shift := failures - 1; shift < 30 && factor<<shift < MaxWait { // the bound on shift guards against overflow
		ceiling = factor << shift
	}
	return ceiling/2 + time.Duration(random*float64(ceiling/2))
}
