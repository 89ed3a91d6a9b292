package gate

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/internal/errs"
	"mezzo/master/registry"
)

// fakeTerm is a Term that lets the test control when commits finish and when the lease expires.
type fakeTerm struct {
	mu            sync.Mutex
	leaseDeadline time.Time
	commits       [][]registry.Change
	callbacks     []func(error)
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

func store(g *Gate[string], name string) {
	g.Store([]registry.Change{{Name: name, Value: []byte(name)}})
}

// mustFree returns the result of Free, and fails the test on an error.
func mustFree(t *testing.T, g *Gate[string]) []string {
	t.Helper()
	items, err := g.Release()
	if err != nil {
		t.Fatal(err)
	}
	return items
}

// TestGate checks that items are released in order, and only after all preceding stores are durable.
func TestGate(t *testing.T) {
	g, term := newGate(t, 0)
	if !g.Pass("before") {
		t.Fatal("an item that depends on nothing is held")
	}
	store(g, "x")
	for _, text := range []string{"a", "b"} {
		if g.Pass(text) {
			t.Fatalf("%s was released before x is durable", text)
		}
	}
	if got := mustFree(t, g); got != nil {
		t.Fatalf("%q was released before x is durable", got)
	}
	term.finishCommit(t, nil)
	<-g.Signal()
	store(g, "y")
	g.Pass("c")
	if got := mustFree(t, g); !slices.Equal(got, []string{"a", "b"}) {
		t.Fatalf("%q was released, want a, b", got)
	}
	term.finishCommit(t, nil)
	<-g.Signal()
	if got := mustFree(t, g); !slices.Equal(got, []string{"c"}) {
		t.Fatalf("%q was released, want c", got)
	}
	if !g.Pass("after") {
		t.Error("an item that depends on nothing is held")
	}
}

// TestGateUncertain checks that nothing is released between the expiry of the lease and its renewal.
func TestGateUncertain(t *testing.T) {
	g, term := newGate(t, 0)
	term.setLease(-time.Second)
	if g.Pass("a") || mustFree(t, g) != nil {
		t.Fatal("an item was released although the lease has expired")
	}
	store(g, "x")
	g.Pass("b")
	term.finishCommit(t, nil)
	<-g.Signal()
	if got := mustFree(t, g); got != nil {
		t.Fatalf("%q was released although the lease has expired", got)
	}
	term.setLease(time.Hour)
	if got := mustFree(t, g); !slices.Equal(got, []string{"a", "b"}) {
		t.Fatalf("%q was released, want a, b", got)
	}
}

// TestGateFails checks that Free returns an error and no items if a commit fails or times out.
func TestGateFails(t *testing.T) {
	g, term := newGate(t, 0)
	store(g, "x")
	g.Pass("a")
	term.finishCommit(t, errs.Unavailable)
	<-g.Signal()
	if list, err := g.Release(); len(list) > 0 || !errors.Is(err, errs.Unavailable) {
		t.Errorf("Free after a failed commit = %v, %v; want only errs.Unavailable", list, err)
	}
	g, _ = newGate(t, time.Nanosecond)
	store(g, "x")
	g.Pass("a")
	if list, err := g.Release(); len(list) > 0 || !errors.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "registry_store_timeout") {
		t.Errorf("Free after the timeout = %v, %v; want only a timeout error", list, err)
	}
}

// TestGateTogether checks that coalesce keeps only the last change of each variable in a batch.
func TestGateTogether(t *testing.T) {
	change := func(name, value string) registry.Change { return registry.Change{Name: name, Value: []byte(value)} }
	got := coalesce([]registry.Change{change("x", "1"), {Name: "y"}, change("x", "2"), change("y", "3"), {Name: "z"}})
	want := []registry.Change{change("x", "2"), change("y", "3"), {Name: "z"}}
	if !slices.EqualFunc(got, want, func(a, b registry.Change) bool { return a.Name == b.Name && string(a.Value) == string(b.Value) }) {
		t.Errorf("%v, want %v", got, want)
	}
}
