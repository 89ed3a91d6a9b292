package relay

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"sync"
	"time"

	"mezzo/api/mezzo/web"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
	"mezzo/internal/supervise"
)

// Leader forwards a follower's requests to the leader. A page can't follow a redirect to another master, because
// that has another origin, and may not be reachable from the browser. Leader is safe for concurrent use.
type Leader struct {
	current   func() string // returns the leader's address, or ""
	transport *http.Transport
	scheme    string

	mu    sync.Mutex
	last  string    // the last result of current
	asked time.Time // when that was
}

// NewLeader returns a Leader that asks current for the leader's address. cfg verifies masters; nil means plain HTTP.
func NewLeader(cfg *tls.Config, current func() string) *Leader {
	l := &Leader{current: current, transport: newTransport(cfg), scheme: "https"}
	if cfg == nil {
		l.scheme = "http"
	} else {
		liveness.KeepProtocols(l.transport)
	}
	return l
}

// leaderInterval is how often a forwarded request checks that its master still leads.
const leaderInterval = 500 * time.Millisecond

// recent is like current, but all requests share one call in each leaderInterval.
func (l *Leader) recent() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.asked) >= leaderInterval {
		l.last = l.current()
		l.asked = time.Now()
	}
	return l.last
}

var errDeposed = errors.New("it no longer leads; try again in a second")

// Serve forwards r to the leader at addr. The caller must have checked that r does not come from another web site,
// because the leader does not learn that a browser sent it. The response ends as soon as another master leads.
func (l *Leader) Serve(w http.ResponseWriter, r *http.Request, addr string) {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	supervise.Go(ctx, func() {
		for pause.For(ctx, leaderInterval) == nil {
			if now := l.recent(); now != "" && now != addr { // a busy follower may know no leader for a moment
				cancel(errDeposed)
			}
		}
	})
	hop{
		name: "the leader at " + addr, transport: l.transport, status: http.StatusServiceUnavailable,
		rewrite: func(out *http.Request) {
			out.URL.Scheme, out.URL.Host = l.scheme, addr
			for _, name := range []string{"Origin", "Sec-Fetch-Site", "Cookie", web.KeyHeader} { // so that no master forwards it again
				out.Header.Del(name)
			}
			out.Header.Set(forwardedHeader, "true")
		},
		check: func(resp *http.Response) error {
			if resp.StatusCode == http.StatusTemporaryRedirect {
				return errDeposed
			}
			if resp.StatusCode == http.StatusUnauthorized && r.Header.Get(web.KeyHeader) != "" { // as this master would answer
				resp.Header.Set("WWW-Authenticate", `Bearer realm="mezzo"`)
			}
			return nil
		},
	}.serve(w, r.WithContext(ctx))
}

const forwardedHeader = "Mezzo-Forwarded"

// IsForwarded reports whether a master has forwarded r. Two masters that take each other for the leader must not pass it back and forth.
func IsForwarded(r *http.Request) bool { return r.Header.Get(forwardedHeader) != "" }
