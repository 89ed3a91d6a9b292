package election

import (
	"context"
	"testing"
)

// cancelingContext is a context in the middle of its cancellation: Err already reports it, but the
// functions of context.AfterFunc have not been started.
type cancelingContext struct{ context.Context }

func (cancelingContext) Err() error { return context.Canceled }

// TestFollowClosesSession checks that watcher.follow, the goroutine that tracks the leader, closes
// its ZooKeeper session before it returns. Normally a context.AfterFunc closes the session on
// cancellation. But the goroutine may notice the cancellation first, and unregister that function
// before it has run.
func TestFollowClosesSession(t *testing.T) {
	s, w := newFakeSession(), newWatcher(ensemble{}, Config{})
	w.connect = func(ensemble, Config) session { return s }
	w.follow(cancelingContext{t.Context()})
	if !s.closed {
		t.Error("the session is still open")
	}
}
