package services

import (
	"context"
	"fmt"
	"time"

	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/ledger"
	"mezzo/internal/pause"
)

// budget holds what accounts spend on services. Each team's scheduler is a goroutine, so teams don't wait for each other.
// The budget keeps one of them from taking the leader's CPUs, memory or log.
type budget struct {
	time, writes    *ledger.Meter
	memory, streams *ledger.Shared
}

func newBudget(l *ledger.Ledger) budget {
	return budget{
		time: l.Meter(ledger.SchedulerTime), writes: l.Meter(ledger.LogWrites),
		memory: l.Shared(ledger.ServiceMemory), streams: l.Shared(ledger.Streams),
	}
}

// delay returns how long an account must wait before more work is done for it.
func (b budget) delay(account string) time.Duration {
	now := time.Now()
	return max(b.time.Delay(now, account), b.writes.Delay(now, account))
}

// admit waits until the account of a request may have more work done. Members share their team's account; admins do not.
//
// Errors: errs.Unavailable if ctx ends.
func (b budget) admit(ctx context.Context) error {
	if delay := b.delay(guard.Account(ctx)); delay > 0 && pause.For(ctx, delay) != nil {
		return fmt.Errorf("the request ended while its account had used up its time: %w", errs.Unavailable)
	}
	return nil
}

// spend charges the time since start to an account.
func (b budget) spend(account string, start time.Time) {
	now := time.Now()
	b.time.Spend(now, account, int64(now.Sub(start)))
}

// measureInterval is the least time between two estimates of a team's memory, unless a request needs one.
const measureInterval = time.Second

// chargeMemory replaces what the team's account pays for its services.
func (t *tenant) chargeMemory(bytes int64) {
	t.term.budget.memory.Add(t.principal(), bytes-t.charged)
	t.charged, t.measured = bytes, time.Now()
}

// measure charges the team for its records, which include the history of its jobs, and for its core.
func (t *tenant) measure() { t.chargeMemory(int64(t.records.bytes) + t.core.Footprint()) }

// checkSpace returns an errs.Exhausted if the team has used up its memory. A request can then only remove services and replicas.
func (t *tenant) checkSpace() error {
	t.measure()
	return t.term.budget.memory.Check(t.principal(), 1)
}
