// Package cadence makes the periodic jobs of a process fall due at the same moments.
//
// On a quiet machine, waking a Go process costs more than most of these jobs: its threads start, spin, and go to sleep again.
// Ten jobs that each sleep for a second wake it ten times a second. With this package, they all run at the multiples of their
// period, and so wake it once. The multiples count from the start of the process, so different machines stay out of step.
//
// A wait may be shorter than its period. Use package pause for a delay that must pass in full.
package cadence

import (
	"context"
	"time"

	"mezzo/internal/pause"
)

var origin = time.Now()

// Origin returns the time from which the multiples count.
func Origin() time.Time { return origin }

// Next returns the time until the next multiple of period. It is positive, and at most period.
func Next(period time.Duration) time.Duration { return next(time.Since(origin), period) }

func next(elapsed, period time.Duration) time.Duration {
	return period - (elapsed%period+period)%period // elapsed is negative with the fake clock of a test
}

// After returns a channel that gets a value at the next multiple of period.
func After(period time.Duration) <-chan time.Time { return time.After(Next(period)) }

// Wait sleeps until the next multiple of period. If ctx is done first, it returns context.Cause(ctx).
func Wait(ctx context.Context, period time.Duration) error { return pause.For(ctx, Next(period)) }
