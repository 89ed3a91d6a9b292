package views

import (
	"context"
	"fmt"
	"sync"

	"mezzo/api/errs"
)

// Limits of the open watches.
const (
	maxWatchesOfPrincipal = 256
	maxWatches            = 4096
)

// A principal's answers that wait for a slow client take at most maxUnsentBytes, or else there is only one. Those of up
// to smallAnswerBytes don't count, so that a page still works beside a stalled script.
const (
	maxUnsentBytes   = 64 << 20
	smallAnswerBytes = 16 << 10
)

// callers keeps one principal from taking the API away from the others. The zero value is ready for use.
type callers struct {
	mu      sync.Mutex
	all     map[string]*principal // those with watches or unsent answers, or with requests that wait for the catalog
	watches int                   // of all principals
}

type principal struct {
	watches, requests int
	unsentBytes       int           // of its answers that are being written, or wait for that
	turn              chan struct{} // has a value while one of its requests uses the catalog or waits for it
}

// change calls f for a principal while holding c.mu.
func (c *callers) change(name string, f func(*principal)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = map[string]*principal{}
	}
	p := c.all[name]
	if p == nil {
		p = &principal{turn: make(chan struct{}, 1)}
		c.all[name] = p
	}
	f(p)
	if p.watches == 0 && p.requests == 0 && p.unsentBytes == 0 {
		delete(c.all, name)
	}
}

// inTurn calls f once the principal's earlier calls have returned. So only one request of each principal
// competes for the catalog.
//
// Errors: that of ctx.
func (c *callers) inTurn(ctx context.Context, name string, f func()) error {
	var turn chan struct{}
	c.change(name, func(p *principal) {
		p.requests++
		turn = p.turn
	})
	defer c.change(name, func(p *principal) { p.requests-- })
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
		f()
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// open counts a watch until done is called. first is whether no other one is open.
//
// Errors: errs.Exhausted.
func (c *callers) open(name string) (first bool, done func(), err error) {
	c.change(name, func(p *principal) {
		// When the leader is full, a principal without a watch still gets one.
		if p.watches >= maxWatchesOfPrincipal || c.watches >= maxWatches && p.watches > 0 {
			err = fmt.Errorf("you have %d streams open; close some: %w", p.watches, errs.Exhausted)
			return
		}
		first = c.watches == 0
		p.watches++
		c.watches++
	})
	return first, func() {
		c.change(name, func(p *principal) {
			p.watches--
			c.watches--
		})
	}, err
}

// hold counts an answer as unsent until release is called.
//
// Errors: errs.Exhausted.
func (c *callers) hold(name string, a *answer) (release func(), err error) {
	n := len(a.body)
	if n <= smallAnswerBytes {
		return func() {}, nil
	}
	c.change(name, func(p *principal) {
		if p.unsentBytes > 0 && p.unsentBytes+n > maxUnsentBytes {
			err = fmt.Errorf("your clients have yet to read %d MiB of answers; close the slow ones: %w", p.unsentBytes>>20, errs.Exhausted)
			return
		}
		p.unsentBytes += n
	})
	if err != nil {
		return nil, err
	}
	return func() { c.change(name, func(p *principal) { p.unsentBytes -= n }) }, nil
}

func (c *callers) watching() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.watches > 0
}
