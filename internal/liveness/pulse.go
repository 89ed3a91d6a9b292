package liveness

import (
	"fmt"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
)

// StuckAfter is how long one step of a daemon's loop may take before the daemon counts as stuck.
const StuckAfter = 10 * time.Second

// Pulse lets other goroutines see whether a loop is stuck, without waiting for it. The zero value is that of a loop at rest.
type Pulse struct {
	began atomic.Int64 // when the current step began, as a duration since origin; 0 while the loop waits for work
}

// origin lets a Pulse store a reading of the monotonic clock as a number.
var origin = time.Now().Add(-time.Second)

// Beat records that the loop begins a step.
func (p *Pulse) Beat() { p.began.Store(int64(time.Since(origin))) }

// Rest records that the loop waits for work.
func (p *Pulse) Rest() { p.began.Store(0) }

// Check returns an error if the current step has taken longer than limit. A loop that is far behind, but takes steps, is not stuck.
//
// Errors: errs.Unavailable.
func (p *Pulse) Check(limit time.Duration) error {
	began := time.Duration(p.began.Load())
	if took := time.Since(origin) - began; began != 0 && took > limit {
		return fmt.Errorf("the loop is stuck: one step has taken %v: %w", took.Round(time.Second), errs.Unavailable)
	}
	return nil
}
