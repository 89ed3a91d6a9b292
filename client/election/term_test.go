package election

// Goal: a term ends on time whether ZooKeeper answers late, with errors or not at all. Method: a
// fake session and synctest's fake clock.

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/errs"
)

// fakeSession is a ZooKeeper session that the test controls. Its timeout is 9 s, and a lease lasts
// two thirds of that, 6 s.
type fakeSession struct {
	timeout   time.Duration // the session timeout
	expiredCh chan struct{} // closed to expire the session

	mu       sync.Mutex
	names    []string      // the candidates' znodes
	blocked  chan struct{} // if not nil, prove blocks until it is closed
	err      error         // returned by prove and children
	changed  chan struct{} // the watch; closed when names changes
	provedAt time.Time     // when the last successful prove was called
	closed   bool
}

func newFakeSession(names ...string) *fakeSession {
	return &fakeSession{timeout: 9 * time.Second, expiredCh: make(chan struct{}), names: names, changed: make(chan struct{})}
}

// prove stands for asking a majority of the servers to confirm the leader's znode. The leader polls
// with it, and each success renews the lease, counting from when prove was called.
func (s *fakeSession) prove(string) error {
	provedAt := time.Now()
	s.mu.Lock()
	blocked := s.blocked
	s.mu.Unlock()
	if blocked != nil {
		<-blocked
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.provedAt = provedAt
	}
	return s.err
}

func (s *fakeSession) children(string, bool) ([]string, <-chan struct{}, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.names, s.changed, s.err
}

func (s *fakeSession) withLock(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// setCandidates replaces the list of znodes and fires the watch.
func (s *fakeSession) setCandidates(names ...string) {
	s.withLock(func() {
		s.names = names
		close(s.changed)
		s.changed = make(chan struct{})
	})
}

func (s *fakeSession) exists(string) (bool, <-chan struct{}, error) { return true, nil, nil }
func (s *fakeSession) read(string) ([]byte, error)                  { return nil, errs.NotFound }
func (s *fakeSession) create(path string, _ []byte, _ bool) (string, error) {
	return path + "0000000005", nil
}
func (s *fakeSession) lease() time.Duration     { return s.timeout / 3 * 2 }
func (s *fakeSession) expired() <-chan struct{} { return s.expiredCh }
func (s *fakeSession) close()                   { s.withLock(func() { s.closed = true }) }

// ownZnode is the name that fakeSession.create gives the master under test. lowerZnode belongs to a
// candidate that is ahead of it.
const ownZnode, lowerZnode = "json.info_0000000005", "json.info_0000000004"

// lead runs for election over the given session, and returns the term once elected. It must run in a
// synctest bubble.
func lead(t *testing.T, s *fakeSession) Term {
	t.Helper()
	z, err := NewZooKeeper("zk://h/p", Config{Log: testLog(t)})
	if err != nil {
		t.Fatal(err)
	}
	z.connect = func(ensemble, Config) session { return s }
	term, err := z.Contend(t.Context(), masterInfo(1))
	if err != nil {
		t.Fatal(err)
	}
	return term
}

// TestTermEnds checks when, and with which cause, each kind of failure ends a term.
func TestTermEnds(t *testing.T) {
	for _, tc := range []struct {
		name    string
		inject  func(*fakeSession)
		cause   error
		wantEnd func(provedAt time.Time) time.Time // given the time of the last successful poll; nil means immediately
	}{
		{"no answer", func(s *fakeSession) { s.withLock(func() { s.blocked = make(chan struct{}) }) }, errLeaseExpired,
			func(provedAt time.Time) time.Time { return provedAt.Add(6 * time.Second) }},
		{"errors", func(s *fakeSession) { s.withLock(func() { s.err = fmt.Errorf("lost: %w", errs.Unavailable) }) }, errLeaseExpired,
			func(provedAt time.Time) time.Time { return provedAt.Add(6 * time.Second) }},
		{"session expired", func(s *fakeSession) { close(s.expiredCh) }, errExpired, nil},
		{"znode deleted", func(s *fakeSession) { s.setCandidates() }, errRemoved, nil},
		{"parent znode deleted", func(s *fakeSession) { s.withLock(func() { s.err = errs.NotFound }); s.setCandidates() }, errRemoved, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newFakeSession(ownZnode)
				term := lead(t, s)
				// The lease is renewed as long as the servers answer. Polls are less than a second
				// apart, so at least 5 of its 6 s always remain.
				for range 100 {
					<-time.After(time.Second)
					if err := context.Cause(term.Context()); err != nil {
						t.Fatal(err)
					}
					if left := time.Until(term.Until()); left < 5*time.Second || left > 6*time.Second {
						t.Fatalf("the lease has %v left, want 5s to 6s", left)
					}
				}
				start := time.Now()
				tc.inject(s)
				<-term.Context().Done()
				if cause := context.Cause(term.Context()); !errors.Is(cause, tc.cause) {
					t.Errorf("cause = %v, want %v", cause, tc.cause)
				}
				want := start
				if tc.wantEnd != nil {
					want = tc.wantEnd(s.provedAt)
				}
				if got := time.Now(); !got.Equal(want) {
					t.Errorf("ended %v late", got.Sub(want))
				}
				synctest.Wait()
				if !s.closed {
					t.Error("the session was left open")
				}
				if s.blocked != nil {
					close(s.blocked)
				}
				term.Resign() // must be harmless after the term has ended
			})
		})
	}
}

// TestTermLateAnswer checks that the lease counts from when a request was sent, not from when its
// answer arrived.
func TestTermLateAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeSession(ownZnode)
		term := lead(t, s)
		synctest.Wait()
		// Delay the answer to the next poll until 5 s have passed, and block the poll after it.
		slow := make(chan struct{})
		s.withLock(func() { s.blocked = slow })
		<-time.After(5 * time.Second)
		s.withLock(func() { s.blocked = make(chan struct{}) })
		close(slow) // answer the poll that was sent soon after the start
		synctest.Wait()
		if got, want := term.Until(), s.provedAt.Add(6*time.Second); !got.Equal(want) {
			t.Errorf("Until is %v too late", got.Sub(want))
		}
		<-term.Context().Done()
		if got, want := time.Now(), s.provedAt.Add(6*time.Second); !got.Equal(want) {
			t.Errorf("ended %v late", got.Sub(want))
		}
		synctest.Wait()
		close(s.blocked)
	})
}

// TestCandidateWaitsForLowerZnode checks that a candidate waits as long as a lower-numbered znode
// exists, and is elected as soon as that znode disappears.
func TestCandidateWaitsForLowerZnode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeSession(ownZnode, lowerZnode)
		start := time.Now()
		time.AfterFunc(time.Hour, func() { s.setCandidates(ownZnode, "json.info_0000000006") })
		term := lead(t, s)
		if got := time.Since(start); got != time.Hour {
			t.Errorf("elected after %v, want 1h", got)
		}
		term.Resign()
		synctest.Wait()
	})
}
