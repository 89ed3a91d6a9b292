package transfer

import (
	"cmp"
	"time"

	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
)

// maxAttempts is how often a download is tried. With the default settings, it fails after up to half
// a minute of errors, or three minutes of silence.
const maxAttempts = 6

// Retries counts the failed attempts of one download. It is not safe for concurrent use.
type Retries struct {
	waits *liveness.Retry
	used  int // of maxAttempts
}

// NewRetries returns Retries without failures. The zero policy stands for backoff.External.
func NewRetries(p backoff.Policy) *Retries {
	return &Retries{waits: liveness.NewRetry(cmp.Or(p, backoff.External))}
}

// Next records a failure, and returns the wait before the next attempt, or false if there is none.
func (r *Retries) Next(f *Failure) (time.Duration, bool) {
	r.used++
	if f.grave {
		r.used++
	}
	return max(r.waits.Next(), f.after), r.used < maxAttempts
}

// Reset forgets the failures. Call it after progress that later attempts will keep.
func (r *Retries) Reset() {
	r.used = 0
	r.waits.Reset()
}
