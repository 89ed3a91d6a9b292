package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mezzo/api/errs"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/client/leader"
	"mezzo/client/sandbox"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

const (
	// ElectionTime is how long an outage may last before the user is notified.
	ElectionTime = client.ElectionTime
	// remindInterval is the time between two messages about the same wait.
	remindInterval = client.RemindInterval
	// DefaultMasterTimeout is how long a command that is under way survives without a leader.
	DefaultMasterTimeout = 15 * time.Minute
)

// Reminder prints what a command waits for, at most once per remindInterval. It is not safe for
// concurrent use.
type Reminder struct {
	Print   func(format string, args ...any)
	next    time.Time // nothing is printed before this time
	printed bool
}

// RemindAfter returns a reminder that prints nothing for a while, because short waits are normal.
func RemindAfter(delay time.Duration, print func(format string, args ...any)) *Reminder {
	return &Reminder{Print: print, next: time.Now().Add(delay)}
}

// Remind prints a message, unless it is too early for one.
func (r *Reminder) Remind(format string, args ...any) {
	if now := time.Now(); !now.Before(r.next) {
		r.Print(format, args...)
		r.printed = true
		r.next = now.Add(remindInterval)
	}
}

// WatchOutages keeps the user informed while `mezzo run` or `mezzo mpirun` has no leader, which outage explains.
// It returns an error when an outage has lasted for limit, unless that is 0, or when ctx ends.
func WatchOutages(ctx context.Context, outage func() error, limit time.Duration, print func(format string, args ...any)) error {
	for pause.Until(ctx, FollowInterval, func() bool { return outage() != nil }) == nil {
		start := time.Now()
		notice := RemindAfter(ElectionTime, print)
		for why := outage(); why != nil; why = outage() {
			lasted := time.Since(start)
			if limit > 0 && lasted >= limit {
				return fmt.Errorf("no leading master for %v; giving up: %w", limit, why)
			}
			notice.Remind("no leading master for %v; retrying: %s", lasted.Round(time.Second), errs.Text(why))
			if err := pause.For(ctx, FollowInterval); err != nil {
				return err
			}
		}
		if notice.printed {
			print("connected to a master again")
		}
	}
	return context.Cause(ctx)
}

// GiveUpSubscribing is giveUp for a framework's first subscription, which failed with err.
func (o *Operator) GiveUpSubscribing(err error) error {
	if e := (*leader.NotFoundError)(nil); errors.As(err, &e) {
		return o.Client.GiveUp(e)
	}
	return nil
}

// Silenced returns a copy of o that prints no progress, for callers that report outages themselves.
func (o *Operator) Silenced() *Operator {
	silent := *o
	silent.Progress = func(string, ...any) {}
	silent.Client = o.Client.Quiet()
	return &silent
}

// Outlast repeats try while it fails for lack of a leader, for up to DefaultMasterTimeout. Commands that
// wait or watch use it once they are under way, so that they survive a restart of the masters.
func (o *Operator) Outlast(ctx context.Context, try func() error) error {
	start := time.Now()
	retry := liveness.NewRetry(backoff.Cluster)
	notice := RemindAfter(ElectionTime, o.Progress)
	for {
		err := try()
		if !errors.As(err, new(*client.NoLeaderError)) || time.Since(start) > DefaultMasterTimeout {
			return err
		}
		notice.Remind("no leading master for %v; retrying", time.Since(start).Round(time.Second))
		if err := pause.For(ctx, retry.Next()); err != nil {
			return err
		}
	}
}

// FollowInterval is the time between two polls while a command waits for a change.
const FollowInterval = sandbox.FollowInterval

// MaxPollInterval caps the backoff of commands that poll for the end of a task or a drain.
const MaxPollInterval = 2 * time.Second

// SlowEnd is how long tasks may take to end before a command says what it waits for. It is a little
// longer than the default grace period.
const SlowEnd = 5 * time.Second

// UntilLossIsNoticed repeats try while it reports that a machine is silent, but still counts as connected. The leader needs some
// seconds to notice that a machine was switched off. After op.LeaderTimeout it returns the last error, because the machine
// may be out of reach only for this command.
func UntilLossIsNoticed(ctx context.Context, op *Operator, machine string, try func() (unnoticed bool, err error)) error {
	notice := RemindAfter(0, op.Progress)
	for deadline := time.Now().Add(op.LeaderTimeout); ; {
		unnoticed, err := try()
		if !unnoticed || time.Now().After(deadline) {
			return err
		}
		notice.Remind("%s does not answer; waiting until the leader notices that", output.OneLine(machine))
		if err := pause.For(ctx, MaxPollInterval); err != nil {
			return err
		}
	}
}
