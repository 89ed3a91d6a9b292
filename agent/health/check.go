package health

import (
	"context"
	"fmt"
	"sync"
	"time"

	"mezzo/internal/pause"
)

// Check repeats a test of the machine that may be slow, or may hang and ignore its context. Set the exported fields, and then call
// Watch. The other methods are safe for concurrent use. A nil *Check always passes.
type Check struct {
	Name    string                          // begins the error of a timeout
	Test    func(ctx context.Context) error // returns what is wrong with the machine
	Timeout time.Duration                   // after that, a test has failed
	// Successes counts how often the machine has done what Test tries, and may be nil. If it grows during a test that times out, the
	// machine is only busy, and the test has passed.
	Successes func() uint64
	// Interval is the time between two tests while they pass, and Retry while they fail. If Interval is 0, only Fresh causes a test
	// of a healthy machine.
	Interval, Retry time.Duration
	// Rest is the least time between two tests. It limits what a tenant can cause through Fresh.
	Rest time.Duration

	running sync.WaitGroup // the calls of Test

	mu      sync.Mutex    // guards the fields below
	err     error         // the latest result
	next    chan struct{} // is closed when the next test to begin has its result; nil if nobody waits for one
	wake    chan struct{} // has a value if the next test should begin soon
	hanging int           // the tests that have timed out, and have not returned yet
}

// Err returns the latest result.
func (c *Check) Err() error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Assume sets the result until the next test has one.
func (c *Check) Assume(err error) { c.locked(func() { c.err = err }) }

// Fresh returns when a test that began after the call has its result, when the check is failing, or when ctx ends.
func (c *Check) Fresh(ctx context.Context) {
	if c == nil || c.Err() != nil {
		return
	}
	select {
	case <-c.Request():
	case <-ctx.Done():
	}
}

// Request asks for a test. The channel is closed when a test that began after the call has its result, or any test fails.
func (c *Check) Request() (done <-chan struct{}) {
	c.locked(func() {
		if c.next == nil {
			c.next = make(chan struct{})
			c.hurry()
		}
		done = c.next
	})
	return done
}

func (c *Check) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wake == nil {
		c.wake = make(chan struct{}, 1)
	}
	f()
}

func (c *Check) hurry() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Watch runs the tests until ctx ends. It does not wait for a test that hangs.
func (c *Check) Watch(ctx context.Context) {
	for c.awaitTurn(ctx) {
		var waiting chan struct{}
		c.locked(func() { waiting, c.next = c.next, nil })
		err := c.test(ctx)
		if ctx.Err() != nil {
			return
		}
		c.Assume(err)
		if waiting != nil {
			close(waiting)
		}
		c.locked(func() {
			if err != nil && c.next != nil { // Those who came during the test need not wait for a second failure.
				close(c.next)
				c.next = nil
			}
		})
		_ = pause.For(ctx, c.Rest) // awaitTurn notices the end of ctx
	}
}

// AwaitTests waits until all tests have returned, so that they can clean up, but for at most Timeout. Call it after Watch has returned.
func (c *Check) AwaitTests() {
	if c == nil {
		return
	}
	done := make(chan struct{})
	go func() {
		c.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(c.Timeout):
	}
}

// maxDoublings keeps the wait of awaitTurn from overflowing.
const maxDoublings = 16

// awaitTurn waits until the next test is due, and reports whether ctx is still live.
//
// A process that waits for a dead file server can't be killed. So each test that still hangs doubles the wait, and only a few pile
// up. The tests must not stop altogether, because an operator may replace the mount, and leave those processes behind.
func (c *Check) awaitTurn(ctx context.Context) bool {
	var due <-chan time.Time
	c.locked(func() {
		if c.err != nil {
			due = time.After(c.Retry << min(c.hanging, maxDoublings))
		} else if c.Interval > 0 {
			due = time.After(c.Interval)
		}
	})
	select {
	case <-due:
	case <-c.wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// test calls Test, and waits for at most Timeout.
func (c *Check) test(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	var before uint64
	if c.Successes != nil {
		before = c.Successes()
	}
	result := make(chan error, 1)
	c.running.Go(func() { result <- c.Test(ctx) })
	select {
	case err := <-result:
		if ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
		c.locked(func() { c.hanging++ })
		go func() {
			<-result
			c.locked(func() {
				c.hanging--
				c.hurry() // the cause of the wait may be gone
			})
		}()
	}
	if c.Successes != nil && c.Successes() > before {
		return nil
	}
	return fmt.Errorf("%s has not finished within %v", c.Name, c.Timeout)
}
