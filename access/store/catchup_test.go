package store

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access/directory"
	"mezzo/access/password"
	"mezzo/internal/testenv"
)

// roundTripper is a network without sockets, for tests with a fake clock.
type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// follower returns a Store whose replica learns nothing, and whose calls to the leader go to a function.
func follower(t *testing.T, leader roundTripper) *Store {
	st, err := Open(Config{Dir: t.TempDir(), Log: quiet, Audit: quiet}, &fakeLog{leader: "leader"})
	if err != nil {
		t.Fatal(err)
	}
	st.client = &http.Client{Transport: leader}
	return st
}

func answerWith(a stateAnswer) (*http.Response, error) {
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(a)
	return w.Result(), err
}

func TestCatchUp(t *testing.T) {
	leader, _ := start(t, t.TempDir(), &fakeLog{leader: "self"})
	testenv.Until(t, "the file is imported", func() bool { return leader.state().Version != 0 })
	st := follower(t, func(*http.Request) (*http.Response, error) {
		return answerWith(stateAnswer{leader.latest.Load().sealed})
	})
	secret, hash := password.Generate()
	for _, step := range []struct {
		what   string
		change directory.Change
		want   int
	}{
		{"add", directory.Add("bob", directory.Login{Hash: hash, Level: "viewer"}), http.StatusOK},
		{"lock", directory.SetLocked("bob", true), http.StatusUnauthorized},
		{"unlock", directory.SetLocked("bob", false), http.StatusOK},
		{"rm", directory.Remove("bob"), http.StatusUnauthorized},
	} {
		if err := leader.change(t.Context(), step.change); err != nil {
			t.Fatal(err)
		}
		st.CatchUp(t.Context())
		st.setReady()
		if status := enter(newGuard(t, st, ""), "bob", secret); status != step.want {
			t.Errorf("after %s, the follower answers %d, want %d", step.what, status, step.want)
		}
	}
}

// TestCatchUpOfManyCallers checks that a flood of logins causes few questions, and that no caller relies on a question
// that is older than its call.
func TestCatchUpOfManyCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var questions, answered atomic.Int64 // answered is the time of the last answered question
		st := follower(t, func(*http.Request) (*http.Response, error) {
			asked := time.Now()
			questions.Add(1)
			skipTime(7 * time.Millisecond)
			answered.Store(asked.UnixNano())
			return answerWith(stateAnswer{})
		})
		var callers sync.WaitGroup
		for range 1000 { // for one second
			callers.Go(func() {
				called := time.Now()
				if st.CatchUp(t.Context()); answered.Load() < called.UnixNano() {
					t.Errorf("the call at %s returned before its answer", called)
				}
			})
			skipTime(time.Millisecond)
		}
		callers.Wait()
		if most := int64(time.Second/catchUpInterval) + 2; questions.Load() > most {
			t.Errorf("%d questions, want at most %d", questions.Load(), most)
		}
	})
}

func TestCatchUpWithSilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := follower(t, func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		})
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				called := time.Now()
				if st.CatchUp(t.Context()); time.Since(called) > catchUpTimeout { // the clock is fake
					t.Errorf("a login waits for %s", time.Since(called))
				}
			})
			skipTime(100 * time.Millisecond)
		}
		callers.Wait()
	})
}

// skipTime advances the fake clock of a synctest bubble. It takes no real time.
func skipTime(d time.Duration) { <-time.After(d) }
