// Package loglevel holds the log level of a master or agent, and lets an operator raise the
// verbosity temporarily.
package loglevel

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"mezzo/api/errs"
)

// MaxVerbosity is Mesos's highest verbosity. mezzo treats every verbosity above 0 as debug.
const MaxVerbosity = 3

// MaxDuration is the longest duration that Set accepts.
const MaxDuration = 24 * time.Hour

// Level is a slog.Leveler that can be switched to debug for a limited time.
//
// Concurrency: all methods may be called by any goroutine.
type Level struct {
	base slog.Level

	mu         sync.Mutex
	verbosity  uint32      // 0 means that base applies
	resetTimer *time.Timer // resets verbosity; nil while verbosity is 0
}

var _ slog.Leveler = (*Level)(nil)

// New returns a Level that reports base unless Set overrides it.
func New(base slog.Level) *Level { return &Level{base: base} }

// Level implements slog.Leveler.
func (l *Level) Level() slog.Level {
	if l.Verbosity() > 0 {
		return min(l.base, slog.LevelDebug)
	}
	return l.base
}

// Verbosity returns the verbosity last passed to Set, or 0 if that has expired.
func (l *Level) Verbosity() uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.verbosity
}

// Set raises the verbosity for the given duration, replacing any earlier override. A verbosity of 0
// restores the base level at once.
//
// Errors: errs.Invalid if a value is out of range.
func (l *Level) Set(verbosity uint32, duration time.Duration) error {
	if verbosity > MaxVerbosity {
		return fmt.Errorf("logging level %d must be at most %d: %w", verbosity, MaxVerbosity, errs.Invalid)
	}
	if duration < 0 || duration > MaxDuration {
		return fmt.Errorf("logging duration %v must be between 0 and %v: %w", duration, MaxDuration, errs.Invalid)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.resetTimer != nil {
		l.resetTimer.Stop()
	}
	l.verbosity, l.resetTimer = verbosity, nil
	if verbosity == 0 {
		return nil
	}
	var timer *time.Timer
	timer = time.AfterFunc(duration, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.resetTimer == timer { // otherwise Set was called again
			l.verbosity, l.resetTimer = 0, nil
		}
	})
	l.resetTimer = timer
	return nil
}
