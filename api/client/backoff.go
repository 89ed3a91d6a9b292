package client

import (
	crand "crypto/rand"
	"math/rand/v2"
	"time"
)

// Backoff computes the delays between attempts to subscribe, using exponential backoff with jitter.
// It is not safe for concurrent use.
type Backoff struct {
	minDelay, maxDelay time.Duration
	next               time.Duration // the next delay before jitter, between minDelay and maxDelay
	random             *rand.Rand
}

// NewBackoff returns a Backoff whose delay starts at minDelay and doubles up to maxDelay.
func NewBackoff(minDelay, maxDelay time.Duration) *Backoff {
	var seed [32]byte
	_, _ = crand.Read(seed[:]) // crypto/rand never fails
	return &Backoff{minDelay: minDelay, maxDelay: maxDelay, next: minDelay, random: rand.New(rand.NewChaCha8(seed))}
}

// Next returns how long to wait before the next attempt. The result is a random value between 50%
// and 100% of the current delay, so that clients that lost the same server don't all reconnect at
// once.
func (b *Backoff) Next() time.Duration {
	wait := b.next
	b.next = min(2*wait, b.maxDelay)
	return wait/2 + time.Duration(b.random.Int64N(int64(wait/2)+1))
}

// Reset restores the minimum delay. Call it after a successful attempt.
func (b *Backoff) Reset() { b.next = b.minDelay }
