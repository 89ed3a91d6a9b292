// Package system has the clock.Watch of this process. There is only one, because a process has only one wall clock.
package system

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"mezzo/internal/cadence"
	"mezzo/internal/clock"
)

// checkInterval is how often Keep looks for a step.
const checkInterval = time.Second

var (
	mu    sync.Mutex
	watch clock.Watch
)

// Now returns the current time, and a copy of the Watch, which has seen that time.
func Now() (time.Time, *clock.Watch) {
	mu.Lock()
	defer mu.Unlock()
	now := time.Now()
	watch.Observe(now)
	return now, new(watch)
}

// Settled reports whether things may be deleted for their age now. Call it after reading the time by which they are old.
func Settled() bool {
	now, w := Now()
	return w.Settled(now)
}

// Continue takes over from the process that has stored a note with Keep. It ignores an empty or damaged note. held is
// how long this process has had the note.
func Continue(note []byte, held time.Duration) {
	var n clock.Note
	if json.Unmarshal(note, &n) != nil {
		return
	}
	mu.Lock()
	defer mu.Unlock()
	now := time.Now()
	watch.Observe(now)
	watch.Continue(now, n.Held(held))
}

// Keep passes a note to store at once, after each large step, and once in each clock.NoteInterval, until ctx ends. A note that can't
// be stored is left out, which at worst delays deletions after the next start.
func Keep(ctx context.Context, log *slog.Logger, store func(note []byte) error) {
	var stored time.Time
	for {
		now, w := Now()
		step := clock.StepBetween(stored, now)
		isLarge := !stored.IsZero() && step.Abs() >= clock.LargeStep
		if isLarge {
			log.Warn("the clock has stepped; nothing is deleted for its age during the next day", "by", step)
		}
		if isLarge || now.Sub(stored) >= clock.NoteInterval {
			stored = now
			note, err := json.Marshal(w.Note(now))
			if err == nil {
				err = store(note)
			}
			if err != nil {
				log.Debug("failed to store the time of the clock", "err", err)
			}
		}
		if cadence.Wait(ctx, checkInterval) != nil {
			return
		}
	}
}
