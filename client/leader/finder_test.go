package leader_test

import (
	"cmp"
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/client/leader"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// fakeMaster answers probes.
type fakeMaster struct {
	delay  time.Duration
	from   time.Duration // probes that are sent earlier are never answered
	leader string        // whom it redirects to; "" if it leads
	status int           // with which it rejects probes, if it does
}

// cluster is the Detector and the network of the masters a, b and c. A master without an entry is frozen.
type cluster struct {
	start   time.Time
	masters map[string]fakeMaster
}

func (cluster) Detect(_ context.Context, previous string) (string, error) {
	return map[string]string{"": "a", "a": "b", "b": "c", "c": "a"}[previous], nil
}

func (c cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	m, ok := c.masters[r.URL.Host]
	if !ok || time.Since(c.start) < m.from {
		m.delay = time.Hour
	}
	if err := pause.For(r.Context(), m.delay); err != nil {
		return nil, err
	}
	if m.leader == "" {
		return &http.Response{StatusCode: cmp.Or(m.status, http.StatusMethodNotAllowed)}, nil
	}
	return &http.Response{StatusCode: http.StatusTemporaryRedirect, Header: http.Header{"Location": {"//" + m.leader}}}, nil
}

// TestFind checks how soon the leader c is found, on a simulated clock, and that the next search goes
// straight to it.
func TestFind(t *testing.T) {
	for name, tc := range map[string]struct {
		masters map[string]fakeMaster
		within  time.Duration
	}{
		"redirect":                    {map[string]fakeMaster{"a": {leader: "c"}, "c": {}}, 0},
		"two frozen masters":          {map[string]fakeMaster{"c": {}}, 500 * time.Millisecond},
		"redirect to a frozen master": {map[string]fakeMaster{"a": {leader: "b"}, "c": {}}, 250 * time.Millisecond},
		"redirects in a circle":       {map[string]fakeMaster{"a": {leader: "b"}, "b": {leader: "a"}, "c": {}}, 0},
		"a follower rejects":          {map[string]fakeMaster{"a": {status: 401}, "b": {status: 429}, "c": {}}, 0},
		"the leader rejects":          {map[string]fakeMaster{"a": {status: 401}, "b": {leader: "c"}, "c": {status: 401}}, 0},
		"slow leader":                 {map[string]fakeMaster{"c": {delay: 20 * time.Second}}, 21 * time.Second},
		"long outage":                 {map[string]fakeMaster{"c": {from: 10 * time.Minute}}, 10*time.Minute + 7*time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := cluster{time.Now(), tc.masters}
			f := &leader.Finder{Masters: c, HTTP: &http.Client{Transport: c}, Backoff: backoff.Cluster}
			for _, limit := range []time.Duration{tc.within, tc.masters["c"].delay} {
				ctx, cancel := context.WithTimeout(t.Context(), limit+time.Millisecond)
				addr, err := f.Find(ctx, func(*leader.NotFoundError) error { return nil })
				cancel()
				if addr != "c" {
					t.Errorf("%s: got %q, %v; want c within %v", name, addr, err, limit)
				}
			}
		})
	}
}
