package driver

import (
	"context"
	"errors"
	"testing"
)

// TestStatuses checks that starting, stopping, aborting and joining a driver return the same
// statuses as in Mesos's libmesos.
func TestStatuses(t *testing.T) {
	stop := func(l *lifecycle) Status { return l.end(Stopped, nil) }
	start := func(l *lifecycle) Status { return l.begin(nil, func() {}) } // the empty function stands in for connecting
	for _, tt := range []struct {
		name  string
		calls []func(*lifecycle) Status
		want  []Status // the result of each call
	}{
		{"stopped", []func(*lifecycle) Status{start, start, stop, (*lifecycle).Join, (*lifecycle).Abort, start},
			[]Status{Running, Running, Stopped, Stopped, Stopped, Stopped}},
		// Stopping an aborted driver returns Aborted, although the status becomes Stopped.
		{"aborted, then stopped", []func(*lifecycle) Status{start, (*lifecycle).Abort, (*lifecycle).Join, stop, (*lifecycle).Join},
			[]Status{Running, Aborted, Aborted, Aborted, Stopped}},
		{"never started", []func(*lifecycle) Status{stop, (*lifecycle).Abort, (*lifecycle).Join}, []Status{NotStarted, NotStarted, NotStarted}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newLifecycle()
			for i, call := range tt.calls {
				if got := call(l); got != tt.want[i] {
					t.Errorf("call %d returned %d, want %d", i, got, tt.want[i])
				}
			}
		})
	}
}

// TestCallbackThatFails checks that a failed callback aborts the driver, so that later callbacks are
// skipped and Join returns.
func TestCallbackThatFails(t *testing.T) {
	l := newLifecycle()
	exited := make(chan struct{})
	// The callback goroutine calls enter when it starts, and leave when it exits.
	enter := func() (leave func()) { return func() { close(exited) } }
	l.begin(enter, func() {})
	var called []string
	l.callback(func() error { called = append(called, "first"); return nil })
	l.callback(func() error { called = append(called, "failed"); return errors.New("thrown") })
	l.callback(func() error { called = append(called, "late"); return nil })
	if got := l.Join(); got != Aborted {
		t.Errorf("status %d, want %d", got, Aborted)
	}
	<-exited
	if len(called) != 2 {
		t.Errorf("callbacks = %q, want first and failed", called)
	}
}

// TestQueuedCallsAreSentBeforeJoin checks that calls queued before the driver stops are sent before
// Join returns, and that later ones are not sent.
func TestQueuedCallsAreSentBeforeJoin(t *testing.T) {
	l := newLifecycle()
	l.begin(nil, func() {})
	var sent []string
	// send returns a call that counts as sent only if the driver has not canceled its context yet.
	send := func(what string) func(context.Context) {
		return func(ctx context.Context) {
			if ctx.Err() == nil {
				sent = append(sent, what)
			}
		}
	}
	l.call(send("kill"))
	l.end(Stopped, send("teardown")) // the final call, which follows the queued ones
	l.call(send("late"))
	l.Join()
	if len(sent) != 2 || sent[1] != "teardown" {
		t.Errorf("sent %q, want kill and teardown", sent)
	}
}
