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

// TestArchiveThroughRelay checks that a volume's archive takes the relay if only the leader reaches the agent.
func TestArchiveThroughRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		send := func(r *http.Request) (*http.Response, error) {
			resp := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("")), Request: r}
			switch {
			case strings.HasPrefix(r.URL.Path, web.RelayPath):
				resp.Header.Set(web.RelayedHeader, "true")
			case r.URL.Path == "/api/v1": // the search for the leader
				resp.StatusCode = http.StatusMethodNotAllowed
			case r.URL.Host == "a1:5051":
				return nil, errors.New("connection refused")
			}
			return resp, nil
		}
		c := New(Config{HTTP: httpcall.Direct(httpcall.Transport(send)), Masters: Addresses{"m1:5050"}})
		request := Request{Path: backup.VolumePath + "?name=data"}
		if err := c.Agent("id", "a1:5051").Download(t.Context(), request, func(io.Reader) error { return nil }); err != nil {
			t.Error(err)
		}
	})
}
