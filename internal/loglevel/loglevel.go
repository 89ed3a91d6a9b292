// Package loglevel sets how detailed a process's log is. An operator can make it more
// detailed for a limited time.
package loglevel

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"mezzo/internal/errs"
)

// MaxVerbosity is the highest level of Mesos. Here all levels above 0 mean debug.
const MaxVerbosity = 3

// MaxFor is the longest time for a change.
const MaxFor = 24 * time.Hour

// Level is the lowest level that is logged.
//
// Concurrency: all methods may be called by any goroutine.
type Level struct {
	usual slog.Level

	mu        sync.Mutex
	verbosity uint32 // 0 while the log is as usual
	back      *time.Timer
}

var _ slog.Leveler = (*Level)(nil)

// New returns a Level with the value usual, which applies until Set changes it.
func New(usual slog.Level) *Level { return &Level{usual: usual} }

// Level implements slog.Leveler.
func (l *Level) Level() slog.Level {
	if l.Verbosity() > 0 {
		return min(l.usual, slog.LevelDebug)
	}
	return l.usual
}

// Verbosity returns 0, or the level of Set while its time lasts.
func (l *Level) Verbosity() uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.verbosity
}

// Set makes the log more detailed for a limited time. A verbosity of 0 ends that.
//
// Errors: errs.Invalid if a value is out of range.
func (l *Level) Set(verbosity uint32, during time.Duration) error {
	if verbosity > MaxVerbosity {
		return fmt.Errorf("logging level %d is above %d: %w", verbosity, MaxVerbosity, errs.Invalid)
	}
	if during < 0 || during > MaxFor {
		return fmt.Errorf("logging level for %v: want 0 to %v: %w", during, MaxFor, errs.Invalid)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.back != nil {
		l.back.Stop()
	}
	l.verbosity, l.back = verbosity, nil
	if verbosity == 0 {
		return nil
	}
	var mine *time.Timer
	mine = time.AfterFunc(during, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.back == mine { // otherwise Set was called again
			l.verbosity, l.back = 0, nil
		}
	})
	l.back = mine
	return nil
}
