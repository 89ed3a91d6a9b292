package replog

import (
	"context"
	"math"
	"time"
)

// Addr returns the address of this replica, as the others know it.
func (l *Log) Addr() string { return l.cfg.Addr }

// ConfirmLeader returns the address of a leader that is known to be alive: either this replica, or
// one that has renewed its lease since the call began. It blocks while there is no such leader. In
// contrast, Log.Leader keeps returning a dead leader until its lease expires.
func (l *Log) ConfirmLeader(ctx context.Context) (addr string, err error) {
	earliestEnd := uint64(math.MaxUint64) // earliest lease expiry, in ticks, seen during this call
	poll := time.NewTicker(l.cfg.Tick)
	defer poll.Stop()
	for {
		err = l.do(ctx, func(lp *loop) {
			// This replica extends the lease on each Accept message from the leader, including a
			// heartbeat. So if the expiry has advanced since an earlier poll, the leader is alive.
			// The first poll only sets the baseline, unless this replica leads.
			leaseEnd := lp.core.GrantedLease()
			if leader := lp.core.Leader(); leader == l.cfg.Addr || leaseEnd > earliestEnd {
				addr = leader
			}
			earliestEnd = min(earliestEnd, leaseEnd)
		})
		if addr != "" || err != nil {
			return addr, err
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
}
