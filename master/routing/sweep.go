package routing

import (
	"cmp"
	"slices"
	"time"

	"mezzo/api/routes"
	"mezzo/master/roster"
)

const (
	// sweepInterval is the time between two searches for silent agents. Silence is counted in sweeps, so that a
	// master that was itself stalled does not blame its agents.
	sweepInterval = time.Second
	// maxLag is how far the master may be behind with its work for a sweep to count. If it lags more, an agent may
	// seem silent only because its message or its reconnection waits for the master. Marking such agents as suspect
	// would rewrite their endpoints, and put the master even further behind.
	maxLag = sweepInterval / 2
	// missedBeats is how many beats an agent may miss before it counts as silent.
	missedBeats = 3
	// returnsPerSweep is how many agents a new leader is expected to register in one sweep, at least.
	returnsPerSweep = 500

	// hideAfter is how long the endpoints of an unreachable agent stay in the topics.
	hideAfter = time.Hour
	// keepEnded is how long an agent may take to remove the container of a task that has ended.
	keepEnded = 10 * time.Minute
	// keepSubnet is how long the subnet of a gone agent stays unused, and keepScarceSubnet how long if no other is free.
	keepSubnet       = 24 * time.Hour
	keepScarceSubnet = time.Minute
)

// sweep acts on the passing of time. It counts and judges the silence of agents only if the master is on time.
func (t *Table) sweep(now time.Time, onTime bool) {
	if onTime {
		t.sweeps++
	}
	var due []*node
	for _, n := range t.leased {
		if onTime {
			n.quiet++
		}
		if n.ready == 0 { // it sends no beats
			n.quiet = 0
		}
		if !n.connected || n.ended > 0 || t.isQuiet(n) {
			due = append(due, n)
		}
	}
	slices.SortFunc(due, func(a, b *node) int { return cmp.Compare(a.id, b.id) })
	for _, n := range due {
		if onTime && !n.silent && t.isQuiet(n) {
			n.silent = true
			t.restamp(now, n)
		}
		if n.ended > 0 {
			t.expireEnded(now, n)
		}
		if !n.connected {
			t.followRoster(now, n)
		}
	}
	t.services.expire(now)
}

// isQuiet reports whether n has been quiet for so long that its machine may be dead.
func (t *Table) isQuiet(n *node) bool {
	switch {
	case n.connected:
		return n.quiet > missedBeats*n.beat
	case n.returned:
		return n.quiet > missedBeats
	}
	// After a failover it is not suspect while others are still returning.
	return n.ready > 0 && t.sweeps-t.lastReturn > missedBeats+len(t.leased)/returnsPerSweep
}

func (t *Table) expireEnded(now time.Time, n *node) {
	for _, e := range sortedValues(n.endpoints) {
		if e.record.GetEnded() && now.Sub(e.endedAt) >= keepEnded {
			t.removeEndpoint(now, e)
		}
	}
}

// followRoster acts on the state of a disconnected agent that has a subnet.
func (t *Table) followRoster(now time.Time, n *node) {
	switch state := t.cfg.State(n.id); {
	case state == roster.Registered || state == roster.Recovered:
	case state == roster.Unreachable && !n.isLost():
		n.silent = true
		t.changeLease(n, func(l *routes.Lease) { l.LostSince = now.UnixNano() })
		t.restamp(now, n)
	case state == roster.Unreachable:
		if !n.hidden && now.Sub(time.Unix(0, n.lease.GetLostSince())) >= hideAfter {
			n.hidden = true
			t.publishPeer(n)
			t.restamp(now, n)
		}
	case n.lease.GetGoneSince() == 0:
		for _, e := range sortedValues(n.endpoints) {
			t.removeEndpoint(now, e)
		}
		t.changeLease(n, func(l *routes.Lease) { l.GoneSince = now.UnixNano() })
	default:
		gone := now.Sub(time.Unix(0, n.lease.GetGoneSince()))
		if gone >= keepSubnet || gone >= keepScarceSubnet && len(t.leased) == t.plan.subnets {
			t.release(n)
			if t.ports.isAnyEverywhere() { // an agent may have found no subnet for the published ports
				t.leaseAll(now)
			}
		}
	}
}
