// Package budget limits what each account may cost the orchestrator: CPU time, writes to the replicated log, memory and open
// streams. The operator sets the limits, and `mezzo admin limits ls` shows them. An account is a user or a team.
//
// Time is charged after the work, because nothing can interrupt a scheduling step. For example, a team whose steps have used up
// its scheduler_time gets a positive Delay, and its loop (package tenant) schedules nothing for that long. The HTTP handlers
// (package httpapi) call Admit, which delays the requests of that team's members too.
package budget

import (
	"context"
	"fmt"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/pause"
)

// Budget holds what accounts spend on services. Each team's scheduler is a goroutine, so teams don't wait for each other.
// The budget keeps one of them from taking the leader's CPUs, memory or log.
type Budget struct {
	time, writes    *ledger.Meter // of the teams' schedulers
	requests        *ledger.Meter // the time for requests; apart from time, so that no read pauses a scheduler
	memory, streams *ledger.Shared
	memoryLimit     ledger.Limit
}

// New returns a Budget with the limits of the master's ledger. It is safe for concurrent use.
func New(l *ledger.Ledger) Budget {
	return Budget{
		time: l.Meter(ledger.SchedulerTime), writes: l.Meter(ledger.LogWrites),
		requests: ledger.NewMeter(l.Settings().Limit(ledger.SchedulerTime)),
		memory:   l.Shared(ledger.ServiceMemory), streams: l.Shared(ledger.Streams), memoryLimit: l.Settings().Limit(ledger.ServiceMemory),
	}
}

// MemoryOf returns the service_memory of an account as the operator has set it, whatever other accounts use.
func (b Budget) MemoryOf(account string) int64 {
	return b.memoryLimit.Of(b.memoryLimit.Account(account))
}

// Delay returns how long an account must wait before more work is done for it.
func (b Budget) Delay(account string) time.Duration {
	now := time.Now()
	return max(b.time.Delay(now, account), b.writes.Delay(now, account))
}

// Admit waits until the account of a request may have more work done. changed is the team whose services the request changes, or "".
// A member also waits while the scheduler of that team rests, but an admin does not.
//
// Errors: errs.Unavailable if ctx ends.
func (b Budget) Admit(ctx context.Context, changed string) error {
	delay := b.requests.Delay(time.Now(), guard.Account(ctx))
	if changed != "" && guard.Caller(ctx).Level == access.Member {
		delay = max(delay, b.Delay(teams.Principal(changed)))
	}
	if delay <= 0 {
		return nil
	}
	intake.EndTurn(ctx)
	if pause.For(ctx, delay) != nil {
		return fmt.Errorf("the request ended while its account had used up its time: %w", errs.Unavailable)
	}
	return intake.TakeTurn(ctx)
}

// Spend charges the time since start to an account.
func (b Budget) Spend(account string, start time.Time) {
	now := time.Now()
	b.time.Spend(now, account, int64(now.Sub(start)))
}

// SpendOnRequest is Spend for the time of a request.
func (b Budget) SpendOnRequest(account string, start time.Time) {
	now := time.Now()
	b.requests.Spend(now, account, int64(now.Sub(start)))
}

// RequestDelay returns how long an account must wait before its next request, because earlier ones have used up its time.
func (b Budget) RequestDelay(account string) time.Duration {
	return b.requests.Delay(time.Now(), account)
}

// readerShare is the most time per team that a multi-team read charges to the caller's account. Otherwise one team
// could use up the account, and so stop the reads about the others.
const readerShare = 250 * time.Millisecond

// ChargeReader charges the caller of ctx for its part of the time since start.
func (b Budget) ChargeReader(ctx context.Context, start time.Time) {
	now := time.Now()
	b.requests.Spend(now, guard.Account(ctx), int64(min(now.Sub(start), readerShare)))
}

// SpendOnWrites charges bytes that were written to the replicated log to an account.
func (b Budget) SpendOnWrites(account string, bytes int64) {
	b.writes.Spend(time.Now(), account, bytes)
}

// AddMemory changes the memory that an account pays for. bytes may be negative.
func (b Budget) AddMemory(account string, bytes int64) { b.memory.Add(account, bytes) }

// CheckMemory returns an errs.Exhausted if an account has used up its memory.
func (b Budget) CheckMemory(account string) error { return b.memory.Check(account, 1) }

// HeldMemory returns the bytes that an account pays for, and the most that it may use now.
func (b Budget) HeldMemory(account string) (held, ceiling int64) { return b.memory.Held(account) }

// OpenStream counts a streaming response against the limit of an account, or refuses it. Call done when the stream ends.
func (b Budget) OpenStream(account string) (done func(), err error) { return b.streams.Open(account) }
