// Package admission decides when the agents that come to a master are let in.
//
// Problem: after a failover all agents return within a second, and to register one costs
// a master about a millisecond. Agents whose turn comes too late have given up by then:
// the master works for nobody, and they return, all together again.
//
// Idea: a few agents register at the same time. Those behind them wait in line as long as
// it moves fast enough. The rest are sent away until half of the line is gone, each with a
// time of its own, so that they come back one after the other.
//
// Example: two may register at once, one is done every 500 ms, and nobody waits for more
// than 2 s. Of eight agents that arrive together, a and b enter, c to f wait, g is asked to
// come back after 1 s and h a little later.
package admission

import "time"

// Config bounds a Line.
type Config struct {
	Most     int           // number of agents that register at the same time. Default 128
	Patience time.Duration // the longest wait in line. Default 12 s
	Pace     time.Duration // assumed time between two agents, until it is measured. Default 1 ms
}

const (
	// minReturn is the shortest time after which an agent is asked to come back.
	minReturn = 250 * time.Millisecond
	// between is the time between two agents that were sent away and return. To refuse one
	// again costs a fraction of that.
	between = 500 * time.Microsecond
)

// ID identifies an agent's attempt to register.
type ID uint64

// Line is the queue of agents that want to register with one master. The caller calls Done for each
// agent that entered. An agent that waits leaves the queue when Done lets it in, or by Leave.
type Line struct {
	cfg     Config
	inside  map[ID]bool
	waiting []ID          // the oldest first; some may have left
	left    map[ID]bool   // the attempts in waiting that were given up
	pace    time.Duration // average time between two calls of Done while agents wait
	done    time.Time     // time of the last Done, if agents waited then; else zero
	slot    time.Time     // the last time that an agent was asked to come back at
}

// New returns an empty line.
func New(cfg Config) *Line {
	if cfg.Most == 0 {
		cfg.Most = 128
	}
	if cfg.Patience == 0 {
		cfg.Patience = 12 * time.Second
	}
	if cfg.Pace == 0 {
		cfg.Pace = time.Millisecond
	}
	return &Line{cfg: cfg, inside: map[ID]bool{}, left: map[ID]bool{}, pace: cfg.Pace}
}

// Arrive reports whether an agent may enter now. If not, the agent should come back after the returned
// delay, or wait in line if the delay is 0.
func (l *Line) Arrive(now time.Time, id ID) (enter bool, comeBack time.Duration) {
	length := len(l.waiting) - len(l.left)
	switch {
	case len(l.inside) < l.cfg.Most && length == 0:
		l.inside[id] = true
		return true, 0
	case time.Duration(length+1)*l.pace <= l.cfg.Patience:
		l.waiting = append(l.waiting, id)
		return false, 0
	}
	return false, l.SendAway(now)
}

// SendAway returns the delay after which a refused agent should come back. No two agents are asked to
// come back at the same time.
func (l *Line) SendAway(now time.Time) time.Duration {
	soonest := now.Add(minReturn)
	if len(l.waiting) > 0 {
		soonest = now.Add(max(minReturn, l.cfg.Patience/2))
	}
	if l.slot = l.slot.Add(between); l.slot.Before(soonest) {
		l.slot = soonest
	}
	return l.slot.Sub(now)
}

// Done ends the attempt of an agent that entered: it is registered or gone. The agent
// returned, if there is one, enters in its place.
func (l *Line) Done(now time.Time, id ID) (next ID, ok bool) {
	if !l.inside[id] {
		return 0, false
	}
	delete(l.inside, id)
	if !l.done.IsZero() {
		l.pace += (min(now.Sub(l.done), l.cfg.Patience) - l.pace) / 64
	}
	l.done = time.Time{}
	for len(l.waiting) > 0 {
		next, l.waiting = l.waiting[0], l.waiting[1:]
		if !l.left[next] {
			l.inside[next], l.done = true, now
			return next, true
		}
		delete(l.left, next)
	}
	l.waiting = nil
	return 0, false
}

// Leave ends the attempt of an agent that waits in line.
func (l *Line) Leave(id ID) { l.left[id] = true }
