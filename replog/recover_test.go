package replog

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"mezzo/api/errs"
	api "mezzo/api/wire/replog"
)

// TestRecover checks that Recover makes one of three replicas the sole voter, provided that the
// operator accepts that entries may be lost. When the other two restart, they must not depose the
// survivor, although they are a majority of the old members. With empty directories they can rejoin.
func TestRecover(t *testing.T) {
	e := newEnsemble(t, 3, Config{})
	survivor, term := e.elect()
	end := appendAll(t, term, "one", "two") // the position after the last entry
	want := contents(t, e.nodes[survivor].log, end)

	// Recover requires a stopped replica and, for one voter of three, acceptLoss (its last argument).
	if _, err := Recover(e.nodes[survivor].dir, true); !errors.Is(err, errs.Conflict) {
		t.Errorf("Recover of a directory in use: got %v, want errs.Conflict", err)
	}
	for k := range e.nodes {
		e.stop(k)
	}
	if _, err := Recover(e.nodes[survivor].dir, false); !errors.Is(err, errs.Conflict) ||
		!strings.Contains(err.Error(), "--accept-loss") {
		t.Errorf("Recover without acceptLoss: got %v, want a conflict that mentions --accept-loss", err)
	}
	r, err := Recover(e.nodes[survivor].dir, true)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Before.Members) != 3 || len(r.After.Members) != 1 || r.After.Members[0].Addr != e.addrs[survivor] {
		t.Fatalf("Recover = %+v, want 3 voters before, and only this replica after", r)
	}

	// The recovered replica leads on its own and still has its entries.
	e.start(survivor)
	_, term = e.elect()
	if got := contents(t, e.nodes[survivor].log, end); !slices.Equal(got, want) {
		t.Errorf("entries after recovery: got %q, want %q", got, want)
	}

	// The other two restart with their old directories and contend, but the term continues.
	others := []int{(survivor + 1) % 3, (survivor + 2) % 3}
	for _, k := range others {
		e.start(k)
		go func() { _, _ = e.nodes[k].log.Elect(t.Context()) }()
	}
	for _, k := range others {
		e.awaitStatus(k, "the replica to report that it was left out", func(s *api.StatusReply) bool {
			return strings.Contains(s.GetProblem(), "recovered without this replica")
		})
	}
	e.awaitStatus(survivor, "the survivor to report them", func(s *api.StatusReply) bool { return s.GetProblem() != "" })
	end = appendAll(t, term, "three")

	// With empty directories they become voters again and copy all three entries.
	for _, k := range others {
		e.stop(k)
		e.nodes[k].dir = t.TempDir()
		e.start(k)
	}
	e.awaitStatus(survivor, "three members", func(s *api.StatusReply) bool { return countVoters(s) == 3 })
	if s, err := e.nodes[survivor].log.Status(t.Context()); err != nil || s.GetProblem() != "" {
		t.Errorf("after all have joined, the survivor reports %q, %v", s.GetProblem(), err)
	}
	for _, n := range e.nodes {
		if got := contents(t, n.log, end); len(got) != 3 {
			t.Errorf("%s reads %q, want 3 entries", n.addr, got)
		}
	}
}
