// Package admission implements admission control for agents that register with a master.
//
// After a failover, all agents reconnect within a second, and each registration costs the master
// about a millisecond. With an unbounded queue, the agents at the back would time out before their
// turn. The master would waste its time on abandoned attempts, and those agents would all retry at
// once.
//
// A Line therefore limits the number of concurrent registrations. Further agents are queued as long
// as their estimated wait is acceptable. The rest are rejected and asked to retry when about half of
// the queue has been served. Each gets a different retry time, so they return one by one.
//
// Example: two agents may register concurrently, one finishes every 500 ms, and the longest
// acceptable wait is 2 s. Of eight agents that arrive together, a and b are admitted, c to f are
// queued, g is asked to retry after 1 s, and h slightly later.
//
//mezzo:pure package
package admission

import "time"

// Config sets the limits of a Line.
type Config struct {
	MaxConcurrent int           // maximum number of concurrent registrations. Default 128
	MaxWait       time.Duration // longest estimated wait for which an agent is queued. Default 12 s
	Pace          time.Duration // initial estimate of the time between completed registrations. Default 1 ms
}

const (
	// minRetryDelay is the shortest delay after which a rejected agent is asked to retry.
	minRetryDelay = 250 * time.Millisecond
	// retrySpacing is the minimum gap between the retry times of two rejected agents. Rejecting an
	// agent again takes only a fraction of this time.
	retrySpacing = 500 * time.Microsecond
)

// ID identifies an agent's attempt to register.
type ID uint64

// Line is the queue of agents that want to register with one master. The caller must call Done for
// each admitted agent. A queued agent stays queued until Done admits it or Leave is called for it. A
// Line is not safe for concurrent use.
type Line struct {
	cfg         Config
	admitted    map[ID]bool   // registrations in progress
	waiting     []ID          // the queue, oldest first, including abandoned attempts
	abandoned   map[ID]bool   // queued attempts that have given up; Done skips them
	pace        time.Duration // moving average of the time between calls to Done while agents are queued
	lastDoneAt  time.Time     // time of the last Done, or zero if the queue was empty then
	lastRetryAt time.Time     // the latest retry time given to a rejected agent
}

// New returns an empty line.
func New(cfg Config) *Line {
	if cfg.MaxConcurrent == 0 {
		cfg.MaxConcurrent = 128
	}
	if cfg.MaxWait == 0 {
		cfg.MaxWait = 12 * time.Second
	}
	if cfg.Pace == 0 {
		cfg.Pace = time.Millisecond
	}
	return &Line{cfg: cfg, admitted: map[ID]bool{}, abandoned: map[ID]bool{}, pace: cfg.Pace}
}

// Arrive reports whether an agent may register now. If it may not, a zero retryAfter means that the
// agent was queued, and a positive one that it was rejected and should retry after that delay.
func (l *Line) Arrive(now time.Time, id ID) (enter bool, retryAfter time.Duration) {
	length := len(l.waiting) - len(l.abandoned)
	switch {
	case len(l.admitted) < l.cfg.MaxConcurrent && length == 0:
		l.admitted[id] = true
		return true, 0
	case time.Duration(length+1)*l.pace <= l.cfg.MaxWait:
		l.waiting = append(l.waiting, id)
		return false, 0
	}
	return false, l.SendAway(now)
}

// SendAway returns the delay after which a rejected agent should retry. No two agents get the same
// retry time. The master also calls it for agents that it rejects for reasons other than a full
// queue.
func (l *Line) SendAway(now time.Time) time.Duration {
	earliest := now.Add(minRetryDelay)
	if len(l.waiting) > 0 {
		// A full queue takes MaxWait to serve, so half of it will be free by then.
		earliest = now.Add(max(minRetryDelay, l.cfg.MaxWait/2))
	}
	l.lastRetryAt = l.lastRetryAt.Add(retrySpacing)
	if l.lastRetryAt.Before(earliest) {
		l.lastRetryAt = earliest
	}
	return l.lastRetryAt.Sub(now)
}

// Done records that an admitted agent has finished registering, successfully or not. If another
// agent is queued, Done admits it and returns its ID.
func (l *Line) Done(now time.Time, id ID) (next ID, ok bool) {
	if !l.admitted[id] {
		return 0, false
	}
	delete(l.admitted, id)
	if !l.lastDoneAt.IsZero() {
		// Exponential moving average, in which the newest sample has a weight of 1/64.
		l.pace += (min(now.Sub(l.lastDoneAt), l.cfg.MaxWait) - l.pace) / 64
	}
	// Measure the next interval only if an agent is queued. Otherwise it would include idle time.
	l.lastDoneAt = time.Time{}
	for len(l.waiting) > 0 {
		next, l.waiting = l.waiting[0], l.waiting[1:]
		if !l.abandoned[next] {
			l.admitted[next], l.lastDoneAt = true, now
			return next, true
		}
		delete(l.abandoned, next)
	}
	l.waiting = nil
	return 0, false
}

// Leave records that a queued agent has given up. It must be called only for a queued agent.
func (l *Line) Leave(id ID) { l.abandoned[id] = true }
