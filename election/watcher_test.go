package election

import (
	"context"
	"testing"
)

// cancelingContext is a context in the middle of its cancellation: Err already reports it, but the
// functions of context.AfterFunc have not been started.
type cancelingContext struct{ context.Context }

func (cancelingContext) Err() error { return context.Canceled }

// TestFollowClosesSession checks that follow closes its session, however early it sees the cancellation.
func TestFollowClosesSession(t *testing.T) {
	s, w := newFakeSession(), newWatcher(ensemble{}, Config{})
	w.connect = func(ensemble, Config) session { return s }
	w.follow(cancelingContext{t.Context()})
	if !s.closed {
		t.Error("the session is still open")
	}
}
