package webhooks

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/orchestrator/webhooks/core"
	"mezzo/replog/state"
)

type masterWithLedger struct {
	Master
	ledger *ledger.Ledger
}

func (m masterWithLedger) Ledger() *ledger.Ledger { return m.ledger }

func (masterWithLedger) Guard() *guard.Guard { return &guard.Guard{} }

// noLog accepts every variable, and stores nothing.
type noLog struct{ unusedStore }

// unusedStore renames the interface, whose own name is also that of a method.
type unusedStore interface{ state.Store }

func (noLog) Fetch(_ context.Context, name string) (state.Variable, error) {
	return state.New(name), nil
}

func (noLog) Store(_ context.Context, v state.Variable) (state.Variable, bool, error) {
	return v, true, nil
}

// TestRecordIsCharged checks that a team pays for the memory of its record, and for writing it.
func TestRecordIsCharged(t *testing.T) {
	l := ledger.New(ledger.Settings{string(ledger.LogWrites): 1})
	current := &term{Server: &Server{master: masterWithLedger{ledger: l}}, ctx: t.Context(), store: noLog{}, teams: map[string]*team{}}
	const size = 4000
	add := func(c *core.Team) error {
		return c.Add(time.Now(), &core.Hook{Name: "chat", Sealed: make([]byte, size)})
	}
	if err := current.team("shop").change(add); err != nil {
		t.Fatal(err)
	}
	memory, _ := l.Shared(ledger.ServiceMemory).Held("team:shop")
	if delay := l.Meter(ledger.LogWrites).Delay(time.Now(), "team:shop"); memory < size || delay == 0 {
		t.Errorf("the team pays for %d bytes, and its next write waits %v", memory, delay)
	}
	current.current.Store(current)
	if err := current.release("shop"); err != nil {
		t.Fatal(err)
	}
	if memory, _ := l.Shared(ledger.ServiceMemory).Held("team:shop"); memory != 0 {
		t.Errorf("without webhooks, the team pays for %d bytes", memory)
	}
}

// TestUnreadableRecord checks that a damaged record is neither shown as empty nor overwritten, until its team is removed.
func TestUnreadableRecord(t *testing.T) {
	s := &Server{master: masterWithLedger{ledger: ledger.New(nil)}, deps: Deps{Log: slog.New(slog.DiscardHandler)}}
	current := &term{Server: s, ctx: t.Context(), store: noLog{}, teams: map[string]*team{}}
	s.current.Store(current)
	current.team("shop").load([]byte("{"))
	expect := func(want error) {
		t.Helper()
		_, listErr := current.list("shop")
		addErr := current.team("shop").change(func(c *core.Team) error { return c.Add(time.Now(), &core.Hook{Name: "chat"}) })
		if !errors.Is(listErr, want) || !errors.Is(addErr, want) {
			t.Errorf("a list gets %v, and an addition %v; want %v", listErr, addErr, want)
		}
	}
	expect(errs.Corrupt)
	if err := s.release("shop"); err != nil {
		t.Fatal(err)
	}
	expect(nil)
}
