package password

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/recent"
)

const (
	// maxAnswers is how many right secrets a Checker remembers, and how many wrong ones.
	maxAnswers = 10_000
	// maxQueueTime is how long a check waits for its turn.
	maxQueueTime = 20 * time.Second
)

// Checker runs an expensive check of a secret, such as a slow hash or a call to a master. It runs few
// at a time and remembers their answers, because frameworks send their secret with every call. T is
// what a right secret yields. A Checker is safe for concurrent use, and stores no secret.
type Checker[T any] struct {
	pepper string        // random; makes the keys below useless outside this process
	turns  chan struct{} // holds a value for each running check

	mu sync.Mutex // guards the answers
	// Wrong secrets have a table of their own, so that guesses don't evict right ones.
	right *recent.Map[digest, T]
	wrong *recent.Map[digest, struct{}]
}

type digest = [sha256.Size]byte

// NewChecker returns a Checker that runs at most that many checks at a time.
func NewChecker[T any](parallel int) *Checker[T] {
	return &Checker[T]{
		pepper: rand.Text(), turns: make(chan struct{}, parallel),
		right: recent.NewMap[digest, T](maxAnswers), wrong: recent.NewMap[digest, struct{}](maxAnswers),
	}
}

// Question is a secret to check.
type Question struct {
	Principal, Secret string
	From              netip.Addr // the client's address; zero if it has none
	// Stamp must change whenever the answer may change.
	Stamp string
	// Admit returns an error if the client may not cause an expensive check now.
	Admit func() error
}

// Check returns the remembered answer to q, or else that of check.
//
// Errors: those of q.Admit and check; errs.Unavailable if too many checks are waiting.
func (c *Checker[T]) Check(ctx context.Context, q Question, check func() (T, bool, error)) (result T, right bool, err error) {
	lengths := strconv.Itoa(len(q.Stamp)) + " " + strconv.Itoa(len(q.Principal)) + " "
	key := sha256.Sum256([]byte(c.pepper + lengths + q.Stamp + q.Principal + q.Secret))
	if result, right, known := c.recall(key); known {
		return result, right, nil
	}
	if err := q.Admit(); err != nil {
		return result, false, err
	}
	done, err := c.Turn(ctx)
	if err != nil {
		return result, false, err
	}
	defer done()
	// Meanwhile another call may have found the answer, or used up the client's attempts.
	if result, right, known := c.recall(key); known {
		return result, right, nil
	}
	if err := q.Admit(); err != nil {
		return result, false, err
	}
	result, right, err = check()
	if err != nil {
		return result, false, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if right {
		c.right.Put(key, result)
	} else {
		c.wrong.Put(key, struct{}{})
	}
	return result, right, nil
}

func (c *Checker[T]) recall(key digest) (result T, right, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	result, right = c.right.Get(key)
	return result, right, right || c.wrong.Has(key)
}

// Turn waits until the caller may do work as expensive as a check. The caller must then call done.
//
// Errors: errs.Unavailable.
func (c *Checker[T]) Turn(ctx context.Context) (done func(), err error) {
	select {
	case c.turns <- struct{}{}:
		return func() { <-c.turns }, nil
	case <-time.After(maxQueueTime):
	case <-ctx.Done():
	}
	return nil, fmt.Errorf("too many secrets are being checked; try again: %w", errs.Unavailable)
}
