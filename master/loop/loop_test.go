package loop

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/errs"
	"mezzo/master/core"
)

// TestInboxes checks the loop's two inboxes: one for agents' messages, and one for calls and reads.
// A full agent inbox must not block calls and reads, calls must fail when their own inbox is full,
// and all waiting requests must fail when the loop exits. The loop never runs, so the inboxes fill
// up.
func TestInboxes(t *testing.T) {
	l := newLoop(nil, slog.New(slog.DiscardHandler), 0, nil)

	// Fill one connection's part of the agent inbox, which send uses.
	message := request{event: core.AgentMessage{}}
	const share = maxWaiting * 3 / 4
	for range agentLaneSize {
		if err := l.send(message); err != nil {
			t.Fatal(err)
		}
	}
	results := make(chan error, 2+share)
	go func() { results <- l.send(message) }() // blocks, because the agent inbox is full

	// Fill an account's part of l.inbox with one read and many calls, which all wait for their replies.
	go func() {
		_, err := l.View("ann")
		results <- err
	}()
	for range share - 1 {
		go func() { _, err := l.Ask("ann", core.SetWeights{}); results <- err }()
	}
	for l.inbox.len() < share { // spin until all of them are queued
		select {
		case err := <-results:
			t.Fatalf("a request returned before the inbox was full: %v", err)
		default:
		}
	}
	if _, err := l.Ask("ann", core.SetWeights{}); !errors.Is(err, errs.Exhausted) {
		t.Errorf("full inbox: got %v, want errs.Exhausted", err)
	}
	if err := l.inbox.put("bob", request{}); err != nil {
		t.Errorf("another account: %v", err)
	}

	// Simulate the exit of the loop. The blocked send and the queued requests must fail.
	close(l.done)
	for range share + 1 {
		if err := <-results; !errors.Is(err, ErrStopped) {
			t.Errorf("after the loop exited: got %v, want ErrStopped", err)
		}
	}
}

// TestPing checks that Ping waits for a loop that is not taking requests, and does not wait in a follower.
func TestPing(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := newLoop(nil, log, 0, nil).Ping(ended); err == nil {
		t.Error("a loop that does not run has answered")
	}
	if err := Follower(nil, log).Ping(t.Context()); err != nil {
		t.Errorf("follower: %v", err)
	}
}

// TestCurrentView checks that CurrentView waits for the end of a stale view's reuse, instead of returning that view or
// making the loop take another one earlier. The test plays the loop's part.
func TestCurrentView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoop(nil, slog.New(slog.DiscardHandler), 0, nil)
		stale, current := &View{step: 1, reuseUntil: time.Now().Add(time.Second)}, &View{step: 2}
		l.steps.Store(2)
		go func() {
			next := func() request {
				<-l.inbox.ready
				account, r := l.inbox.take()
				l.inbox.release(account, 0)
				return r
			}
			next().view <- stale
			r := next()
			if time.Now().Before(stale.reuseUntil) {
				t.Error("the loop was asked again while the view is reused")
			}
			r.view <- current
		}()
		if v, err := l.CurrentView(); v != current {
			t.Errorf("got %+v, %v; want the second view", v, err)
		}
	})
}

// TestViewPace checks that one stalled snapshot does not hold up the readers, and that a lasting cost does.
func TestViewPace(t *testing.T) {
	const ms = time.Millisecond
	var pace viewPace
	pace.reuse(30 * ms)
	for i, view := range []struct{ took, wantReuse time.Duration }{
		{30 * ms, 300 * ms},
		{3000 * ms, 300 * ms}, // a garbage collection
		{30 * ms, 300 * ms},
		{200 * ms, 300 * ms}, // the cluster has grown
		{200 * ms, 2000 * ms},
	} {
		if got := pace.reuse(view.took); got != view.wantReuse {
			t.Errorf("view %d took %v, and is reused for %v; want %v", i, view.took, got, view.wantReuse)
		}
	}
}
