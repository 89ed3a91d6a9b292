package onexit

import (
	"cmp"
	"time"

	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/liveness/backoff"
)

const (
	minBackoff = time.Second
	maxBackoff = 5 * time.Minute
	// GoodRun is how long a task must run so that earlier failures no longer count.
	GoodRun = time.Minute
	// CleanRun is how long a task must run so that an exit with 0 is no crash. Docker resets its back-off after the same time.
	CleanRun = 10 * time.Second
)

// Backoff returns how long to wait after some failures in a row. The wait begins with first, and doubles up to five minutes.
// If first is 0, the first restart is immediate, and the second waits for a second. A first above five minutes is used as it is.
//
// Services, jobs, gangs and dropped launches all use this function, so a change of maxBackoff affects them all.
func Backoff(failures int, first time.Duration) time.Duration {
	switch {
	case first > 0:
		return backoff.Policy{Min: first, Max: max(first, maxBackoff)}.Ceiling(failures)
	case failures > 1:
		return backoff.Policy{Min: minBackoff, Max: maxBackoff}.Ceiling(failures - 1)
	}
	return 0
}

// Count returns a replica's failures in a row after the end of a task that has run for lifetime, and the terms for Decide.
func Count(r spec.Restart, before int, lifetime time.Duration) (failures int, terms Terms) {
	failures = before + 1
	if lifetime >= cmp.Or(r.Window.D(), GoodRun) {
		failures = 1
	}
	return failures, Terms{RetryLeft: r.MaxAttempts == 0 || failures <= r.MaxAttempts}
}
