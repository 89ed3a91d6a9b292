package agent

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// TestPing checks that the agent answers a ping without a master, but not while a job blocks its loop. /health
// then fails too.
func TestPing(t *testing.T) {
	t.Parallel()
	a := startAgent(t, "127.0.0.1:1", nil)
	stuck, release := make(chan struct{}), make(chan struct{})
	if err := a.loop.Post(t.Context(), func() { close(stuck); <-release }); err != nil {
		t.Fatal(err)
	}
	<-stuck
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := a.Ping(ctx); err == nil {
		t.Error("a stuck loop has answered")
	}
	awaitHealth := func(want int) {
		testenv.Until(t, "/health answers "+http.StatusText(want), func() bool {
			w := httptest.NewRecorder()
			a.server.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/health", nil))
			return w.Code == want
		})
	}
	awaitHealth(http.StatusServiceUnavailable)
	close(release)
	awaitHealth(http.StatusOK)
	if err := a.Ping(t.Context()); err != nil {
		t.Error(err)
	}
}
