// Package backoff computes the waits between attempts: exponential, bounded, and with jitter, so that
// clients that lost the same server don't all return at once. It is pure: the caller counts the
// failures and supplies the random numbers. liveness.Retry does both for shells.
//
//mezzo:pure package
package backoff

import "time"

// Policy is a wait that doubles with each failure, from Min to Max.
type Policy struct{ Min, Max time.Duration }

// The policies, by who is called. Max is what the backoff adds to an outage of any length.
var (
	// Replica is for calls between the few replicas of a log.
	Replica = Policy{Min: 50 * time.Millisecond, Max: 500 * time.Millisecond}
	// Cluster is for clients of masters and agents.
	Cluster = Policy{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	// External is for servers that other people run, such as registries.
	External = Policy{Min: time.Second, Max: 30 * time.Second}
)

// Ceiling returns the longest wait after that many consecutive failures: Min after the first.
func (p Policy) Ceiling(failures int) time.Duration {
	doublings := max(failures, 1) - 1
	if p.Min > p.Max>>doublings {
		return p.Max
	}
	return p.Min << doublings
}

// Wait returns a wait between half of the Ceiling and all of it. random is in [0, 1).
func (p Policy) Wait(failures int, random float64) time.Duration {
	half := p.Ceiling(failures) / 2
	return half + time.Duration(random*float64(half))
}
