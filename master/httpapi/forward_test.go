package httpapi

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"mezzo/access/guard"
	"mezzo/api/ledger"
	"mezzo/internal/clientnet"
	"mezzo/master/httpapi/relay"
)

// The leader would count the wrong secrets of a forwarded login against the follower's address, and not the client's.
func TestFollowersServeLoginsAtAllTheirPaths(t *testing.T) {
	for path, want := range map[string]bool{"/session/x": true, "/login/x": true, "/join/x": true, "": true, "/state": false} {
		if got := (&Server{}).followersServe(http.MethodPost, path); got != want {
			t.Errorf("a follower serves %q: %v", path, got)
		}
	}
}

func TestForwardedRequestsAreCharged(t *testing.T) {
	leader := httptest.NewServer(http.NotFoundHandler())
	defer leader.Close()
	quiet := slog.New(slog.DiscardHandler)
	g, err := guard.New(guard.Config{}, guard.Deps{Log: quiet, Audit: quiet})
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{
		deps: Deps{Guard: g}, limiter: newLimiter(ledger.New(nil), nil), toLeader: relay.NewLeader(nil, func() string { return "" }),
	}
	s.limiter.public.Add(clientnet.OfRemote("192.0.2.1:1"), 4096)
	for from, want := range map[string]int{"192.0.2.1:1": http.StatusTooManyRequests, "192.0.2.2:1": http.StatusNotFound} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/trust", nil)
		r.RemoteAddr = from
		if s.forward(w, r, leader.Listener.Addr().String()); w.Code != want {
			t.Errorf("%s gets %d, want %d", from, w.Code, want)
		}
	}
}
