package paxos

// This file keeps a busy leader from being replaced.
//
// A lease is short, so that a dead leader is replaced soon. But a leader that is short of CPU time sends its heartbeats
// late, and an election would only pass the load on to the next leader, with the work of a failover on top. The renewals of
// such a leader usually come late several times before one misses the lease. So each replica remembers the longest recent gap
// between two renewals, and waits in proportion to it:
//
//	gap, in ticks        2 or 3 (normal)   4    6    11 or more
//	patience, in ticks   0                 6    18   48
//
// A stall can also come without warning. So the shell estimates how long its process may stall (the leeway), each Accept
// carries the leader's leeway, and that adds to the patience.
//
// A follower starts an election, and agrees to one, that much later. A leader refuses other candidates and keeps its term
// that much longer. A follower has no patience with a leader whose connection was closed, as it is when a process dies.
// The lease itself stays as it is, so patience has no effect on safety.

const (
	// normalGap is the longest gap between two renewals that causes no patience, and patiencePerTick the patience for each
	// further tick.
	normalGap       = heartbeatTicks + 1
	patiencePerTick = 6
	// maxPatienceLeases limits the patience, in lease periods. A longer gap than that was an outage, and does not count.
	maxPatienceLeases = 4
	// patienceDecay is the number of ticks in which the patience shrinks by one.
	patienceDecay = 16
)

// patience is what a replica remembers of recent delays.
type patience struct {
	end uint64 // the tick at which the patience with late renewals has shrunk to nothing
	// leeway is how long this replica may stall. withLeader is how long it waits for its leader after the lease. Both are in ticks.
	leeway     uint32
	withLeader uint64
	// graceUsed is set when the election was delayed by graceTicks because this replica had been
	// paused. Only the next Accept resets it, so that a replica that is always slow does not
	// postpone elections forever.
	graceUsed bool
}

// noteRenewal records that a lease of leaseTicks is renewed now, gap ticks after the previous renewal.
func (p *patience) noteRenewal(now, gap, leaseTicks uint64) {
	limit := maxPatienceLeases * leaseTicks
	if gap > normalGap && gap <= limit {
		p.end = max(p.end, now+patienceDecay*min(limit, patiencePerTick*(gap-normalGap)))
	}
}

// ticks returns how much longer than usual the replica now waits for the renewal of a lease, if the leader has that leeway.
func (p *patience) ticks(now uint64, leeway uint32) uint64 {
	return (max(p.end, now)-now)/patienceDecay + uint64(leeway)
}

// patienceEnd returns the tick at which a follower stops waiting for its leader.
func (c *Core) patienceEnd() uint64 { return c.leaseEnd + c.patience.withLeader }

// SetLeeway sets for how many ticks the process of replica c may stall because of its load.
func (c *Core) SetLeeway(ticks uint32) { c.patience.leeway = ticks }

// Disconnected records that the replica at addr has closed or refused a connection. If that is the leader, replica c waits
// only for the end of the lease.
func (c *Core) Disconnected(addr string) {
	if addr == c.leaderAddr && c.role == follower && c.patience.withLeader > 0 {
		c.patience.withLeader = 0
		c.electionAt = min(c.electionAt, max(c.leaseEnd, c.now)+c.electionDelay())
		if c.electionDelay() == 0 { // c is next to campaign, even if another replica has noticed first
			c.deferredPreVote = candidacy{}
		}
	}
}
