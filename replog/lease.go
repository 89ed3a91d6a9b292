package replog

// A leader relies on its voters to count a lease as it does, so all replicas must have the same Config.Tick. A replica
// refuses the messages of one with another tick. Operators can still change the tick one replica at a time: the changed
// replicas take over when they are the majority.

import (
	"encoding/binary"
	"fmt"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/wire/replog"
	"mezzo/replog/paxos"
	"mezzo/replog/wal"
)

const (
	defaultTick = 50 * time.Millisecond
	// DefaultLease is the duration of a lease with the default Config.Tick.
	DefaultLease = paxos.DefaultLeaseTicks * defaultTick
	// MaxLease is the longest lease that operators may choose. Commands and agents give up on much longer elections.
	MaxLease = 10 * time.Second
	// conflictTime is longer than the pause between two messages of a leader, also with MaxLease.
	conflictTime = MaxLease / 2
)

// TickFor returns the Config.Tick with which a lease has this duration.
func TickFor(lease time.Duration) time.Duration { return lease / paxos.DefaultLeaseTicks }

func leaseOf(tick time.Duration) time.Duration { return tick * paxos.DefaultLeaseTicks }

// Go runs goroutines in the order in which they become ready, so a heartbeat can wait for all others, and for a garbage
// collection that scans their stacks. A process that is short of CPU time has stalled for two thirds of this estimate.
const (
	freeGoroutines     = 1000 // that many cause no stall that matters
	leewayPerGoroutine = 250 * time.Microsecond
	maxLeeway          = 10 * time.Second
)

// leewayFor returns how long a process with that many goroutines may stall although it makes progress; see paxos.SetLeeway.
func leewayFor(goroutines int) time.Duration {
	return min(time.Duration(max(0, goroutines-freeGoroutines))*leewayPerGoroutine, maxLeeway)
}

// checkTick returns an error if the sender of the first message of a stream has another tick.
//
// Errors: errs.Conflict.
func checkTick(first *api.Message, own time.Duration) error {
	if theirs := time.Duration(first.GetTickNanos()); theirs != own {
		return fmt.Errorf("the replica at %.100q has a lease of %v, and this one of %v: give all masters the same --log_lease: %w",
			first.GetAddr(), leaseOf(theirs).Round(time.Millisecond), leaseOf(own).Round(time.Millisecond), errs.Conflict)
	}
	return nil
}

// conflict is the refusal of a replica with another tick or lineage. It expires, because this replica does not always learn
// that the other one was corrected: followers send each other nothing.
type conflict struct {
	text  string
	until time.Time
}

// problem returns the text for Status, or "".
func (c conflict) problem() string {
	if time.Now().After(c.until) {
		return ""
	}
	return c.text
}

// reportConflict shows a refusal in Status for conflictTime, and logs the first of a series.
func (lp *loop) reportConflict(text string) {
	if lp.conflict.problem() == "" {
		lp.log.deps.Log.Error("refused a replica that can't work together with this one", "reason", text)
	}
	lp.conflict = conflict{text, time.Now().Add(conflictTime)}
}

// kindTick is the kind of the WAL record with the tick of the replica's last start, in nanoseconds. A replica that has
// never had a tick above the default has no such record.
const kindTick = kindState + 3

// lastTick returns the tick that the replica had at its last start, or the default if that is longer.
func lastTick(report *wal.Report) time.Duration {
	if p := report.State[kindTick].Payload; len(p) == 8 {
		return time.Duration(binary.BigEndian.Uint64(p))
	}
	return defaultTick
}

// adoptTick records the tick of a starting replica. If the tick was longer before, it first waits for a whole old lease,
// because a leader may still rely on one that this replica has granted.
func adoptTick(tick time.Duration, w *wal.WAL, report *wal.Report) error {
	last, tick := lastTick(report), max(tick, defaultTick)
	if tick == last {
		return nil
	}
	if tick < last {
		time.Sleep(leaseOf(last))
	}
	written := make(chan error, 1)
	record := wal.Record{Kind: kindTick, Payload: binary.BigEndian.AppendUint64(nil, uint64(tick))}
	if err := w.Append([]wal.Record{record}, true /* sync */, func(err error) { written <- err }); err != nil {
		return err
	}
	return <-written
}
