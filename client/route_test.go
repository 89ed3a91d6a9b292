package client

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/web"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// TestLostAgent checks that a call ends as soon as the leader calls the machine lost, and that the same client works when it is back.
func TestLostAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isBack atomic.Bool
		send := func(r *http.Request) (*http.Response, error) {
			resp := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("")), Request: r}
			if strings.HasPrefix(r.URL.Path, web.RelayPath) {
				resp.StatusCode = http.StatusServiceUnavailable
				resp.Header.Set(reasons.Header, string(reasons.AgentLost))
			} else if r.URL.Path == "/api/v1" { // the search for the leader
				resp.StatusCode = http.StatusMethodNotAllowed
			} else if r.URL.Host == "a1:5051" && !isBack.Load() {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			return resp, nil
		}
		a := New(Config{HTTP: httpcall.Direct(httpcall.Transport(send)), Masters: Addresses{"m1:5050"}}).SilentAgent("id", "a1:5051")
		began := time.Now()
		if _, _, err := a.Read(t.Context(), Request{Path: "/state"}); ReasonOf(err) != reasons.AgentLost || time.Since(began) > time.Second {
			t.Errorf("after %v on the fake clock: %v", time.Since(began), err)
		}
		isBack.Store(true)
		if _, _, err := a.Read(t.Context(), Request{Path: "/state"}); err != nil {
			t.Error(err)
		}
	})
}

// TestArchiveOfSlowAgent checks that a volume's archive, which no master relays, comes from the agent although the relay has
// answered first, and that the error says what is missing if only the relay reaches the agent.
func TestArchiveOfSlowAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isBlocked atomic.Bool
		send := func(r *http.Request) (*http.Response, error) {
			resp := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("")), Request: r}
			switch {
			case r.URL.Path == web.RelayPath+"/id/health":
				resp.Header.Set(web.RelayedHeader, "true")
			case strings.HasPrefix(r.URL.Path, web.RelayPath):
				resp.StatusCode = http.StatusNotFound
				resp.Header.Set(reasons.Header, string(reasons.UnknownPath))
			case r.URL.Path == "/api/v1": // the search for the leader
				resp.StatusCode = http.StatusMethodNotAllowed
			case r.URL.Host == "a1:5051" && isBlocked.Load():
				return nil, errors.New("connection refused")
			case r.URL.Host == "a1:5051" && r.URL.Path == "/health":
				select {
				case <-time.After(2 * liveness.Suspect):
				case <-r.Context().Done():
					return nil, r.Context().Err()
				}
			}
			return resp, nil
		}
		c := New(Config{HTTP: httpcall.Direct(httpcall.Transport(send)), Masters: Addresses{"m1:5050"}})
		export := func() error {
			return c.Agent("id", "a1:5051").Download(t.Context(), Request{Path: backup.VolumePath + "?name=data"},
				func(io.Reader) error { return nil })
		}
		if err := export(); err != nil {
			t.Errorf("slow agent: %v", err)
		}
		isBlocked.Store(true)
		if err := export(); err == nil || !strings.Contains(err.Error(), "needs a direct connection to the agent: connection refused") {
			t.Errorf("blocked agent: %v", err)
		}
	})
}
