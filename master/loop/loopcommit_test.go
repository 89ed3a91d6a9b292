package loop

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"testing"
	"time"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/core"
	"mezzo/master/policy"
	"mezzo/master/registry"
)

// manualTerm is a Term that lets the test decide when and how each commit ends.
type manualTerm struct {
	commits chan func(error) // delivers, for each commit, the function that completes it
}

func (manualTerm) Until() time.Time { return time.Now().Add(time.Hour) }
func (manualTerm) SizeBytes() int64 { return 0 }

func (manualTerm) Load() iter.Seq2[registry.Change, error] {
	return func(func(registry.Change, error) bool) {}
}

func (t manualTerm) Commit(_ context.Context, _ []registry.Change, done func(error)) {
	t.commits <- done
}

// TestLoopWaitsForCommit checks that the loop answers neither a call nor a read until the preceding
// changes are durable, and that it exits if a commit fails.
func TestLoopWaitsForCommit(t *testing.T) {
	cfg := Config{StoreTimeout: time.Minute, Core: core.Config{
		Master: &v1.MasterInfo{Id: new("m")}, AllocationInterval: time.Second, RegistryGCInterval: time.Hour,
	}}
	cfg.Core.Allocator.SetDefaults()
	term := manualTerm{make(chan func(error))}
	l, err := Load(cfg, term, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- l.Run(t.Context()) }()

	// Set a weight (in thousandths), and start a read while the commit is pending. Both must block.
	answered, seen := make(chan error, 1), make(chan *core.Snapshot, 1)
	go func() {
		_, err := l.Ask("", core.SetWeights{Weights: map[string]policy.Weight{"web": 2000}})
		answered <- err
	}()
	finishCommit := <-term.commits
	go func() {
		v, _ := l.View("")
		seen <- v.Snapshot()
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
		_, err := l.Ask("", core.SetWeights{Weights: map[string]policy.Weight{"web": 3000}})
		answered <- err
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
