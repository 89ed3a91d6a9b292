package replog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/wire/replog"
	"mezzo/replog/paxos"
	"mezzo/replog/wal/waltest"
)

// TestFullDisk checks that a replica with a full disk reports the problem, loses nothing, and
// completes the pending appends once there is space again. It uses a simulated disk.
func TestFullDisk(t *testing.T) {
	disk := waltest.New()
	open := func(d *waltest.Disk) *ensemble {
		l, err := Open(Config{Dir: "disk", Addr: "a:1", Bootstrap: true, SegmentBytes: 64 << 10},
			Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }, FS: d})
		if err != nil {
			t.Fatal(err)
		}
		return &ensemble{t: t, nodes: []*replica{{log: l}}}
	}
	e := open(disk)
	_, term := e.elect()

	// Leave room for two more segments, and append twice as much. The first entry is written alone, because a batch may not fit.
	disk.SetCapacity(disk.Used() + 150<<10)
	const sent = 100
	results := make(chan string, sent)
	var want []string
	for i := range sent {
		text := fmt.Sprint(i, strings.Repeat("x", 3000))
		err := term.Append(t.Context(), []byte(text), func(p uint64, err error) {
			if err != nil {
				t.Errorf("append %d: %v", i, err)
			}
			results <- fmt.Sprint(p, " ", text)
		})
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			want = append(want, <-results)
		}
	}
	e.awaitStatus(0, "the full disk", func(s *api.StatusReply) bool { return strings.Contains(s.GetProblem(), "can't write") })
	if len(want)+len(results) == sent {
		t.Errorf("all %d appends are acknowledged on a full disk", sent)
	}

	// Remove the limit. Every pending append must now succeed.
	disk.SetCapacity(0)
	for len(want) < sent {
		select {
		case r := <-results:
			want = append(want, r)
		case <-time.After(time.Minute):
			t.Fatalf("%d of %d appends are acknowledged", len(want), sent)
		}
	}
	e.awaitStatus(0, "the problem to clear", func(s *api.StatusReply) bool { return s.GetProblem() == "" })
	got := contents(t, e.nodes[0].log, term.Start()+uint64(sent))
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%d entries, want %d", len(got), len(want))
	}

	// The same entries must be there after a restart.
	if err := e.nodes[0].log.Close(); err != nil {
		t.Fatal(err)
	}
	e = open(disk)
	defer e.nodes[0].log.Close()
	_, term = e.elect()
	if got := contents(t, e.nodes[0].log, term.Start()); !reflect.DeepEqual(got, want) {
		t.Fatalf("after a restart %d entries, want %d", len(got), len(want))
	}
}

// TestWrongDirectory checks that a replica started with another ensemble's directory reports both ensemble
// IDs, stops leading, and does not disturb the other replicas.
func TestWrongDirectory(t *testing.T) {
	// Create an unrelated log with a single replica.
	other := newEnsemble(t, 1, Config{})
	other.elect()
	theirs, err := other.nodes[0].log.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	other.stop(0)

	// Restart replica 2 of a second ensemble with that log's directory.
	e := newEnsemble(t, 3, Config{})
	_, term := e.elect()
	appendAll(t, term, "a")
	_ = term.Resign(t.Context())
	e.stop(2)
	e.nodes[2].dir = other.nodes[0].dir
	e.start(2)
	foreign := e.nodes[2].log
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if term, err := foreign.Elect(ctx); err == nil {
		<-term.Done() // as the only voter of its ensemble, it can lead until it hears from the others
	}

	// The other two replicas still elect a leader and append.
	e.nodes[2].log = nil // exclude it from elect
	i, term := e.elect()
	e.nodes[2].log = foreign
	end := appendAll(t, term, "b")
	ours, err := e.nodes[i].log.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	// Replica 2 reports the mismatch and can no longer be elected.
	e.awaitStatus(2, "a problem that names both ensembles", func(s *api.StatusReply) bool {
		return strings.Contains(s.GetProblem(), ours.GetEnsemble()) && strings.Contains(s.GetProblem(), theirs.GetEnsemble())
	})
	ctx, cancel = context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := foreign.Elect(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Elect on the foreign replica: got %v, want a timeout", err)
	}
	if got := contents(t, e.nodes[i].log, end); len(got) != 2 {
		t.Errorf("log has %q, want 2 entries", got)
	}
}

// TestMkdirFails checks that Open's error names the path if the directory cannot be created.
func TestMkdirFails(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := Open(Config{Dir: filepath.Join(file, "log"), Addr: "a:1"}, Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(error) {}})
	if err == nil || !strings.Contains(err.Error(), file) {
		t.Errorf("Open = %v, %v; want an error that names the path", l, err)
	}
}

// TestConfig checks that Open rejects invalid configurations. Each key is part of the expected
// error.
func TestConfig(t *testing.T) {
	many := make([]string, paxos.MaxMembers+1)
	for i := range many {
		many[i] = fmt.Sprint("h", i)
	}
	for text, c := range map[string]Config{
		"address":          {},
		"quorum 1":         {Addr: "a", Peers: []string{"a", "b", "c"}, Quorum: 1}, // not a majority of three
		"at most 15":       {Addr: "a", Peers: many},
		"16777217":         {Addr: "a", MaxEntryBytes: 16<<20 + 1},
		"must be positive": {Addr: "a", Tick: -1},
	} {
		c.Dir = t.TempDir()
		l, err := Open(c, Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(error) {}})
		if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), text) {
			t.Errorf("Open = %v, %v; want errs.Invalid containing %q", l, err, text)
		}
	}
}

// FuzzState checks that parseState never panics, and that every state it accepts survives a round
// trip through encodeState.
func FuzzState(f *testing.F) {
	m := paxos.Membership{Slots: 1, Members: []paxos.Member{{ID: paxos.ID{1}, Slot: 1, Addr: "a:1"}}}
	f.Add(encodeState(paxos.State{Ensemble: paxos.ID{2}, Promised: 7, Begin: 3, Chosen: 9, Members: m}))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := parseState(b)
		if err != nil {
			if !errors.Is(err, errs.Corrupt) {
				t.Fatalf("error %v is not errs.Corrupt", err)
			}
			return
		}
		if again, err := parseState(encodeState(s)); err != nil || !reflect.DeepEqual(s, again) {
			t.Fatalf("round trip of %+v: got %+v, %v", s, again, err)
		}
	})
}

// FuzzMessage checks that decode never panics, and that its errors wrap errs.Invalid.
func FuzzMessage(f *testing.F) {
	// The seed is a valid Accept (type 7) with one Data entry (kind 2). IDs have 16 bytes.
	f.Add([]byte("0123456789abcdef"), []byte("0123456789abcdef"), "a:1", uint32(7), uint32(2), []byte("x"), []byte(nil))
	f.Fuzz(func(t *testing.T, from, ensemble []byte, addr string, typ, kind uint32, data, members []byte) {
		m, err := decode(&api.Message{From: from, Ensemble: ensemble, Addr: addr, Type: typ, Members: members,
			Entries: []*api.Entry{{Position: 1, Kind: kind, Data: data}}})
		if err != nil && !errors.Is(err, errs.Invalid) {
			t.Fatalf("error %v is not errs.Invalid", err)
		}
		if err == nil && len(m.Entries) != 1 {
			t.Fatalf("decoded %+v, want one entry", m)
		}
	})
}
