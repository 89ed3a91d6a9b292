package master

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"mezzo/internal/errs"
	"mezzo/master/core"
	"mezzo/master/policy"
	"mezzo/master/registry"
)

// manualTerm is a Term that lets the test decide when and how each commit ends.
type manualTerm struct {
	endlessTerm                  // provides the other methods
	commits     chan func(error) // delivers, for each commit, the function that completes it
}

func (t manualTerm) Commit(_ context.Context, _ []registry.Change, done func(error)) {
	t.commits <- done
}

// TestLoopWaitsForCommit checks that the loop answers neither a call nor a read until the preceding
// changes are durable, and that it exits if a commit fails.
func TestLoopWaitsForCommit(t *testing.T) {
	cfg := Config{IP: "127.0.0.1"}
	cfg.SetDefaults()
	m, err := New(cfg, Deps{Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer m.listener.Close()
	term := manualTerm{endlessTerm{t.Context()}, make(chan func(error))}
	l, err := m.load(m.newIdentity(), term)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- l.run(t.Context()) }()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go l.gate.Run(ctx) // passes the loop's changes to term.Commit

	// Set a weight (in thousandths), and start a read while the commit is pending. Both must block.
	answered, seen := make(chan error, 1), make(chan *core.Snapshot, 1)
	go func() {
		answered <- l.ask(request{event: core.SetWeights{Weights: map[string]policy.Weight{"web": 2000}}})
	}()
	finishCommit := <-term.commits
	go func() {
		s, _ := l.read()
		seen <- s
	}()
	select {
	case err := <-answered:
		t.Fatalf("the call returned before its change was durable: %v", err)
	case <-seen:
		t.Fatal("a read returned before the change was durable")
	case <-time.After(50 * time.Millisecond): // only a timeout can show that nothing happens
	}

	// Complete the commit. Both return, and the read sees the change.
	finishCommit(nil)
	if err := <-answered; err != nil {
		t.Error(err)
	}
	if s := <-seen; s.Weights["web"] != 2000 {
		t.Errorf("got weights %v, want 2000 for web", s.Weights)
	}

	// Fail the commit of a second change.
	go func() {
		answered <- l.ask(request{event: core.SetWeights{Weights: map[string]policy.Weight{"web": 3000}}})
	}()
	finishCommit = <-term.commits
	finishCommit(errs.Unavailable)
	if err := <-ended; !errors.Is(err, errs.Unavailable) {
		t.Errorf("the loop exited with %v, want errs.Unavailable", err)
	}
	if err := <-answered; !errors.Is(err, errs.Unavailable) {
		t.Errorf("the call returned %v, want errs.Unavailable", err)
	}
}
