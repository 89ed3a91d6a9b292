package gate

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/master/registry"
)

// A Gate holds back items (strings in these tests) while an earlier registry change is not durable or
// the leader's lease has expired. Pass returns true if an item need not wait. Otherwise it queues the
// item for a later Release. The Signal channel becomes ready when a commit finishes.

// fakeTerm is a Term that lets the test control when commits finish and when the lease expires.
type fakeTerm struct {
	mu            sync.Mutex
	leaseDeadline time.Time
	commits       [][]registry.Change
	callbacks     []func(error) // of the unfinished commits, oldest first
}

func (term *fakeTerm) Until() time.Time {
	term.mu.Lock()
	defer term.mu.Unlock()
	return term.leaseDeadline
}

// setLease makes the lease expire d from now. A negative d means that it has already expired.
func (term *fakeTerm) setLease(d time.Duration) {
	term.mu.Lock()
	defer term.mu.Unlock()
	term.leaseDeadline = time.Now().Add(d)
}

func (term *fakeTerm) Commit(_ context.Context, changes []registry.Change, done func(error)) {
	term.mu.Lock()
	defer term.mu.Unlock()
	term.commits, term.callbacks = append(term.commits, changes), append(term.callbacks, done)
}

// finishCommit waits until a commit is in flight, and completes the oldest one with err.
func (term *fakeTerm) finishCommit(t *testing.T, err error) {
	t.Helper()
	deadline := time.After(time.Minute)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		term.mu.Lock()
		if len(term.callbacks) > 0 {
			done := term.callbacks[0]
			term.callbacks = term.callbacks[1:]
			term.mu.Unlock()
			done(err)
			return
		}
		term.mu.Unlock()
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatal("timed out waiting for a commit")
		}
	}
}

// noTimeout lets commits take any amount of time.
const noTimeout = 0

// newGate returns a running gate and its term, whose lease is valid for an hour.
func newGate(t *testing.T, timeout time.Duration) (*Gate[string], *fakeTerm) {
	term := &fakeTerm{}
	term.setLease(time.Hour)
	g := New[string](term, timeout, nil)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { g.Run(ctx); close(done) }()
	t.Cleanup(func() { cancel(); <-done })
	return g, term
}

// store starts saving a variable. It becomes durable only when the test calls finishCommit.
func store(g *Gate[string], name string) {
	g.Store([]registry.Change{{Name: name, Value: []byte(name)}})
}

// mustRelease returns the result of Release, and fails the test on an error.
func mustRelease(t *testing.T, g *Gate[string]) []string {
	t.Helper()
	items, err := g.Release()
	if err != nil {
		t.Fatal(err)
	}
	return items
}

// TestGate checks that items are released in order, and only after all preceding stores are durable.
func TestGate(t *testing.T) {
	g, term := newGate(t, noTimeout)
	if !g.Pass("before") {
		t.Fatal("an item that depends on nothing was queued")
	}

	// The items a and b must wait for the variable x.
	store(g, "x")
	for _, text := range []string{"a", "b"} {
		if g.Pass(text) {
			t.Fatalf("%s was released before x is durable", text)
		}
	}
	if got := mustRelease(t, g); got != nil {
		t.Fatalf("%q was released before x is durable", got)
	}

	// Once x is durable, a and b are released, but c must wait for y.
	term.finishCommit(t, nil)
	<-g.Signal()
	store(g, "y")
	g.Pass("c")
	if got := mustRelease(t, g); !slices.Equal(got, []string{"a", "b"}) {
		t.Fatalf("%q was released, want a, b", got)
	}
	term.finishCommit(t, nil)
	<-g.Signal()
	if got := mustRelease(t, g); !slices.Equal(got, []string{"c"}) {
		t.Fatalf("%q was released, want c", got)
	}
	if !g.Pass("after") {
		t.Error("an item that depends on nothing was queued")
	}
}

// TestGateExpiredLease checks that nothing is released between the expiry of the lease and its renewal.
func TestGateExpiredLease(t *testing.T) {
	g, term := newGate(t, noTimeout)
	term.setLease(-time.Second)
	if g.Pass("a") {
		t.Fatal("an item passed although the lease has expired")
	}
	if mustRelease(t, g) != nil {
		t.Fatal("an item was released although the lease has expired")
	}
	store(g, "x")
	g.Pass("b")
	term.finishCommit(t, nil)
	<-g.Signal()
	if got := mustRelease(t, g); got != nil {
		t.Fatalf("%q was released although the lease has expired", got)
	}
	term.setLease(time.Hour)
	if got := mustRelease(t, g); !slices.Equal(got, []string{"a", "b"}) {
		t.Fatalf("%q was released, want a, b", got)
	}
}

// TestGateCommitFailure checks that Release returns an error and no items if a commit fails or times out.
func TestGateCommitFailure(t *testing.T) {
	g, term := newGate(t, noTimeout)
	store(g, "x")
	g.Pass("a")
	term.finishCommit(t, errs.Unavailable)
	<-g.Signal()
	if list, err := g.Release(); len(list) > 0 || !errors.Is(err, errs.Unavailable) {
		t.Errorf("Release after a failed commit = %v, %v; want only errs.Unavailable", list, err)
	}

	// This commit never finishes, so it times out.
	g, _ = newGate(t, time.Nanosecond)
	store(g, "x")
	g.Pass("a")
	if list, err := g.Release(); len(list) > 0 || !errors.Is(err, errs.Unavailable) ||
		!strings.Contains(err.Error(), "registry_store_timeout") {
		t.Errorf("Release after the timeout = %v, %v; want only a timeout error", list, err)
	}
}

// TestCoalesce checks that coalesce keeps only the last change of each variable in a batch.
func TestCoalesce(t *testing.T) {
	change := func(name, value string) registry.Change { return registry.Change{Name: name, Value: []byte(value)} }
	// A change without a value is a deletion.
	got := coalesce([]registry.Change{change("x", "1"), {Name: "y"}, change("x", "2"), change("y", "3"), {Name: "z"}})
	want := []registry.Change{change("x", "2"), change("y", "3"), {Name: "z"}}
	if !slices.EqualFunc(got, want, func(a, b registry.Change) bool { return a.Name == b.Name && string(a.Value) == string(b.Value) }) {
		t.Errorf("%v, want %v", got, want)
	}
}
