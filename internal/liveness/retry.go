package liveness

import (
	crand "crypto/rand"
	"math/rand/v2"
	"time"

	"mezzo/internal/liveness/backoff"
)

// Retry applies a backoff.Policy for a shell: it counts the failures and draws the random numbers. It
// is not safe for concurrent use.
type Retry struct {
	policy   backoff.Policy
	failures int // since the last Reset
	random   *rand.Rand
}

// NewRetry returns a Retry without failures.
func NewRetry(p backoff.Policy) *Retry {
	var seed [32]byte
	_, _ = crand.Read(seed[:]) // crypto/rand never fails
	return &Retry{policy: p, random: rand.New(rand.NewChaCha8(seed))}
}

// Next records a failure, and returns how long to wait before the next attempt.
func (r *Retry) Next() time.Duration {
	r.failures++
	return r.policy.Wait(r.failures, r.random.Float64())
}

// Reset forgets the failures. Call it after a success.
func (r *Retry) Reset() { r.failures = 0 }
