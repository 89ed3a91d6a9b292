package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mezzo/api/errs"
	"mezzo/client"
	"mezzo/client/leader"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

const (
	// electionTime is how long an outage may last before the user is notified.
	electionTime = client.ElectionTime
	// remindInterval is the time between two messages about the same wait.
	remindInterval = client.RemindInterval
	// defaultMasterTimeout is how long a command that is under way survives without a leader.
	defaultMasterTimeout = 15 * time.Minute
)

// reminder prints what a command waits for, at most once per remindInterval. It is not safe for
// concurrent use.
type reminder struct {
	print   func(format string, args ...any)
	next    time.Time // nothing is printed before this time
	printed bool
}

// remindAfter returns a reminder that prints nothing for a while, because short waits are normal.
func remindAfter(delay time.Duration, print func(format string, args ...any)) *reminder {
	return &reminder{print: print, next: time.Now().Add(delay)}
}

func (r *reminder) remind(format string, args ...any) {
	if now := time.Now(); !now.Before(r.next) {
		r.print(format, args...)
		r.printed = true
		r.next = now.Add(remindInterval)
	}
}

// watchOutages keeps the user informed while `mezzo run` or `mezzo mpirun` has no leader, which outage explains.
// It returns an error when an outage has lasted for limit, unless that is 0, or when ctx ends.
func watchOutages(ctx context.Context, outage func() error, limit time.Duration, print func(format string, args ...any)) error {
	for pause.Until(ctx, followInterval, func() bool { return outage() != nil }) == nil {
		start := time.Now()
		notice := remindAfter(electionTime, print)
		for why := outage(); why != nil; why = outage() {
			lasted := time.Since(start)
			if limit > 0 && lasted >= limit {
				return fmt.Errorf("no leading master for %v; giving up: %w", limit, why)
			}
			notice.remind("no leading master for %v; retrying: %s", lasted.Round(time.Second), errs.Text(why))
			if err := pause.For(ctx, followInterval); err != nil {
				return err
			}
		}
		if notice.printed {
			print("connected to a master again")
		}
	}
	return context.Cause(ctx)
}

// giveUpSubscribing is giveUp for a framework's first subscription, which failed with err.
func (o *operator) giveUpSubscribing(err error) error {
	if e := (*leader.NotFoundError)(nil); errors.As(err, &e) {
		return o.client.GiveUp(e)
	}
	return nil
}

// silenced returns a copy of o that prints no progress, for callers that report outages themselves.
func (o *operator) silenced() *operator {
	silent := *o
	silent.progress = func(string, ...any) {}
	silent.client = o.client.Quiet()
	return &silent
}

// outlast repeats try while it fails for lack of a leader, for up to defaultMasterTimeout. Commands that
// wait or watch use it once they are under way, so that they survive a restart of the masters.
func (o *operator) outlast(ctx context.Context, try func() error) error {
	start := time.Now()
	retry := liveness.NewRetry(backoff.Cluster)
	notice := remindAfter(electionTime, o.progress)
	for {
		err := try()
		if !errors.As(err, new(*client.NoLeaderError)) || time.Since(start) > defaultMasterTimeout {
			return err
		}
		notice.remind("no leading master for %v; retrying", time.Since(start).Round(time.Second))
		if err := pause.For(ctx, retry.Next()); err != nil {
			return err
		}
	}
}
