package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/mesos/v1/agent"
	"mezzo/internal/liveness"
)

// quietAgent is a transport whose streams carry nothing. It answers health checks until it freezes.
type quietAgent struct{ freezes time.Time }

func (a quietAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodGet && time.Now().Before(a.freezes) {
		return &http.Response{StatusCode: http.StatusOK}, nil
	}
	body, w := io.Pipe()
	context.AfterFunc(r.Context(), func() { w.CloseWithError(context.Cause(r.Context())) })
	return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
}

// TestStreamOfFrozenAgent checks, on a simulated clock, that the stream of a quiet process stays open
// while its agent is alive, and ends after some warnings when the agent freezes.
func TestStreamOfFrozenAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		freezes := time.Now().Add(time.Hour)
		warnings := 0
		a := &Agent{Daemon: Daemon{HTTP: &http.Client{Transport: quietAgent{freezes}}, Addr: "agent"}, Warn: func(string, ...any) { warnings++ }}
		err := a.Stream(t.Context(), &agent.Call{}, io.Discard, io.Discard)
		if !errors.Is(err, liveness.ErrSilent) || time.Now().Before(freezes) || warnings < 2 {
			t.Errorf("got %v after %d warnings, %v after the agent froze", err, warnings, time.Since(freezes))
		}
	})
}
