package cli_test

// A command that starts during an election waits for the new leader. It fails at once if no
// master is up. Fake masters answer as real ones do during an election.

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/api/mesos/v1/master"
	"mezzo/cli"
	"mezzo/internal/testenv"
)

// follower starts a fake non-leading master and returns its address. It rejects the given number of
// requests with 503, as during an election, and redirects later ones to the leader.
func follower(t *testing.T, rejections int, leader string) string {
	t.Helper()
	var requests atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // the body is irrelevant
		if requests.Add(1) <= int64(rejections) {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "no master leads at this moment", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Location", "//"+leader+r.URL.RequestURI())
		w.WriteHeader(http.StatusTemporaryRedirect)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// TestWaitsForElection checks that a command waits out an election, silently if the election is short
// and with one progress message if it is long.
func TestWaitsForElection(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, clusterState) // includes the running task web-2222
	dead := testenv.FreeAddr()

	// The command asks each master once per round, and prints progress only after more than 5 failed
	// rounds (quietRounds). The first election takes 2 rounds, and the second 7.
	masters := strings.Join([]string{dead, follower(t, 2, c.addr()), follower(t, 2, c.addr())}, ",")
	r := execute(t, nil, "ps", "--master="+masters)
	if r.err != nil || r.stderr != "" || !strings.Contains(r.stdout, "web-2222") {
		t.Errorf("a short election: %v, stderr %q, stdout:\n%s", r.err, r.stderr, r.stdout)
	}

	masters = strings.Join([]string{dead, follower(t, 7, c.addr()), follower(t, 7, c.addr())}, ",")
	r = execute(t, nil, "ps", "--master="+masters)
	if r.err != nil || r.stderr != "mezzo: 2 of 3 masters up, electing a leader; retrying\n" || !strings.Contains(r.stdout, "web-2222") {
		t.Errorf("a long election: %v, stderr %q, stdout:\n%s", r.err, r.stderr, r.stdout)
	}
}

// TestNoLeaderElected checks that a command gives up after Deps.LeaderTimeout if masters are up but no leader
// is elected.
func TestNoLeaderElected(t *testing.T) {
	const forever = 1 << 30 // more requests than any command sends
	dead := testenv.FreeAddr()
	for _, tc := range []struct{ masters, want string }{
		{dead + "," + testenv.FreeAddr() + "," + follower(t, forever, ""),
			"1 of 3 masters up, but no leader: a majority of the masters must be running"},
		{follower(t, 0, dead), " up, but no leader"}, // redirected to the leader that died
	} {
		r := executeWith(t, cli.Deps{LeaderTimeout: time.Millisecond}, "ps", "--master="+tc.masters)
		if r.err == nil || !strings.Contains(r.err.Error(), tc.want) {
			t.Errorf("error %v, want an error containing %q", r.err, tc.want)
		}
	}
}

// TestConnectionBreaks checks that a change is not sent again if a master may have received it, whereas
// a query is.
func TestConnectionBreaks(t *testing.T) {
	// This master leads until it has read a call. It then resets the connection without responding.
	var called atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == "/api/v1" && !called.Load() {
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		called.Store(true)
		_, _ = io.Copy(io.Discard, r.Body)
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		_ = conn.(*net.TCPConn).SetLinger(0) // makes Close reset the connection
		conn.Close()
	}))
	t.Cleanup(s.Close)
	broken, dead := s.Listener.Addr().String(), testenv.FreeAddr()
	for _, tc := range []struct {
		name    string
		first   string // the master that is tried first; the second one works
		line    string // the command line
		retried bool   // whether the second master must receive the request
	}{
		{"query", broken, "ps", true},
		{"change", broken, "secret rm --force x", false},
		{"redirected change", follower(t, 0, broken), "secret rm --force x", false},
		{"change that was not sent", dead, "secret rm --force x", true},
		{"redirected change that was not sent", follower(t, 0, dead), "secret rm --force x", true},
	} {
		c := newCluster(t)
		called.Store(false)
		var read atomic.Bool
		// The second master takes over only after the first has failed.
		second := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !called.Load() && !strings.HasSuffix(tc.name, "not sent") {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			read.Store(read.Load() || r.URL.Path == "/views/tasks")
			c.server.Config.Handler.ServeHTTP(w, r)
		}))
		t.Cleanup(second.Close)
		r := execute(t, nil, append(strings.Fields(tc.line), "--master="+tc.first+","+second.Listener.Addr().String())...)
		reachedSecond, succeeded := len(c.operatorCalls) > 0 || read.Load(), r.err == nil
		if reachedSecond != tc.retried || succeeded != tc.retried {
			t.Errorf("%s: error %v, the second master got %v; want a retry: %v", tc.name, r.err, c.operatorCalls, tc.retried)
		}
	}
}
