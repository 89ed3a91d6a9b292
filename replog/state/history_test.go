package state

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/replog"
)

// fakeLog is an in-memory Log that is shared by the States of all replicas.
type fakeLog struct {
	mu      sync.Mutex
	entries map[uint64][]byte // by position; elections and truncations take a position but have no entry
	begin   uint64            // the first position that is not truncated
	end     uint64            // the next position to write
	limit   int               // the result of MaxEntryBytes
	term    *fakeTerm
	changed chan struct{} // closed and replaced when end grows
}

func newFakeLog() *fakeLog {
	return &fakeLog{entries: map[uint64][]byte{}, begin: 1, end: 1, limit: 1 << 20, changed: make(chan struct{})}
}

func (f *fakeLog) Wait(ctx context.Context, from uint64) (uint64, error) {
	for {
		f.mu.Lock()
		end, changed := f.end, f.changed
		f.mu.Unlock()
		if end > from {
			return end, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func (f *fakeLog) Begin() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.begin
}

func (f *fakeLog) MaxEntryBytes() int { return f.limit }

func (f *fakeLog) Read(from, to uint64) iter.Seq2[replog.Entry, error] {
	return func(yield func(replog.Entry, error) bool) {
		for p := from; p < to; p++ {
			f.mu.Lock()
			data, ok := f.entries[p]
			begin := f.begin
			f.mu.Unlock()
			switch {
			case p < begin:
				yield(replog.Entry{}, replog.ErrTruncated)
				return
			case ok && !yield(replog.Entry{Position: p, Data: data}, nil):
				return
			}
		}
	}
}

func (f *fakeLog) bytes() (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range f.entries {
		n += len(e)
	}
	return n
}

// pendingWrite is an append or truncation that is not chosen yet.
type pendingWrite struct {
	data       []byte
	truncateTo uint64 // the first position to keep; 0 for an append
	done       func(uint64, error)
}

// fakeTerm is one leader's access to a fakeLog. Its writes are pending until they are committed
// (chosen, in Paxos terms) or lost in the next election.
type fakeTerm struct {
	log        *fakeLog
	start      uint64        // the position of the term's first write
	autoCommit bool          // commit each write immediately
	done       chan struct{} // closed when the term ends
	pending    []pendingWrite
}

// elect ends the current term and returns a new one. The first n pending writes of the old term are
// committed, and the rest fail with ErrDemoted.
func (f *fakeLog) elect(n int, autoCommit bool) *fakeTerm {
	if old := f.term; old != nil {
		old.commit(n)
		f.mu.Lock()
		lost := old.pending
		old.pending = nil
		close(old.done)
		f.term = nil
		f.mu.Unlock()
		for _, write := range lost {
			write.done(0, replog.ErrDemoted)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.end++ // as if the new leader had filled a hole with a Nop
	close(f.changed)
	f.changed = make(chan struct{})
	f.term = &fakeTerm{log: f, start: f.end, autoCommit: autoCommit, done: make(chan struct{})}
	return f.term
}

// commit moves the first n pending writes into the log and calls their callbacks.
func (w *fakeTerm) commit(n int) {
	for range n {
		w.log.mu.Lock()
		if len(w.pending) == 0 {
			w.log.mu.Unlock()
			return
		}
		write := w.pending[0]
		w.pending = w.pending[1:]
		p := w.log.end
		if write.truncateTo > 0 {
			for q := w.log.begin; q < write.truncateTo; q++ {
				delete(w.log.entries, q)
			}
			w.log.begin = max(w.log.begin, write.truncateTo)
		} else {
			w.log.entries[p] = write.data
		}
		w.log.end++
		close(w.log.changed)
		w.log.changed = make(chan struct{})
		w.log.mu.Unlock()
		write.done(p, nil)
	}
}

func (w *fakeTerm) submit(write pendingWrite) error {
	w.log.mu.Lock()
	if w.log.term != w {
		w.log.mu.Unlock()
		return replog.ErrDemoted
	}
	w.pending = append(w.pending, write)
	autoCommit := w.autoCommit
	w.log.mu.Unlock()
	if autoCommit {
		w.commit(1)
	}
	return nil
}

func (w *fakeTerm) Start() uint64         { return w.start }
func (w *fakeTerm) Done() <-chan struct{} { return w.done }
func (w *fakeTerm) Confirm(context.Context) error {
	select {
	case <-w.done:
		return replog.ErrDemoted
	default:
		return nil
	}
}

func (w *fakeTerm) Append(_ context.Context, data []byte, done func(uint64, error)) error {
	return w.submit(pendingWrite{data: slices.Clone(data), done: done})
}

func (w *fakeTerm) Truncate(_ context.Context, to uint64, done func(error)) error {
	return w.submit(pendingWrite{truncateTo: to, done: func(_ uint64, err error) { done(err) }})
}

func lead(t testing.TB, s *State, w LogTerm) *Term {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	term, err := s.Lead(ctx, w)
	if err != nil {
		t.Fatal(err)
	}
	return term
}

// awaitApplied waits until s has applied all positions below end.
func awaitApplied(t testing.TB, s *State, end uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	// Term.await does the waiting, so make a dummy term that never ends.
	term := &Term{state: s, log: &fakeTerm{done: make(chan struct{})}}
	if err := term.await(ctx, func() bool { return s.applied >= end }); err != nil {
		t.Fatal(err)
	}
}

// dump returns all variables of s as "name@version=value", ordered by name.
func dump(s *State) (all []string) {
	for _, v := range s.All("") {
		all = append(all, fmt.Sprintf("%s@%d=%s", v.Name(), v.Version(), v.Value()))
	}
	return all
}

// TestRandomHistories checks that all replicas, including a new one that reads the log after truncation,
// contain exactly the chosen changes, and that the log stays short. It makes random changes and
// compares the result with a map. Each leader may lose some of its pending writes.
func TestRandomHistories(t *testing.T) {
	testenv.Costly(t)
	for seed := range uint64(testenv.Rounds(60)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runHistory(t, rand.New(rand.NewPCG(seed, 2))) })
	}
}

// spareBytes is how far the log may grow beyond twice the live data before it is cleaned, by
// rewriting old variables and truncating. It is small, so that this happens often.
const spareBytes = 2000

// runHistory lets 12 randomly chosen leaders in turn change 12 variables.
func runHistory(t *testing.T, rng *rand.Rand) {
	f := newFakeLog()
	cfg := Config{SpareBytes: spareBytes}
	states := []*State{Open(f, cfg), Open(f, cfg), Open(f, cfg)}
	defer func() {
		for _, s := range states {
			s.Close()
		}
	}()
	model := map[string]string{}
	for range 12 {
		s := states[rng.IntN(len(states))]
		logTerm := f.elect(rng.IntN(4), true /* autoCommit */)
		term := lead(t, s, logTerm)
		// Make changes that are committed immediately.
		for range 60 {
			name := fmt.Sprint("v", rng.IntN(12))
			old, err := term.Fetch(t.Context(), name)
			if err != nil || string(old.Value()) != model[name] {
				t.Fatalf("%s is %q, %v; want %q", name, old.Value(), err, model[name])
			}
			value := fmt.Sprint(rng.Uint64(), string(make([]byte, rng.IntN(200))))
			switch rng.IntN(5) {
			case 0: // delete
				if ok, err := term.Expunge(t.Context(), old); !ok || err != nil {
					t.Fatalf("expunge %s: %v, %v", name, ok, err)
				}
				delete(model, name)
				// A missing variable has version 0. So a write based on the old version must now
				// fail, unless the variable was already missing when it was fetched.
				if _, ok, err := term.Store(t.Context(), old.Mutate(nil)); ok != (old.Version() == 0) || err != nil {
					t.Fatalf("store of expunged %s at %d: %v, %v", name, old.Version(), ok, err)
				} else if ok {
					model[name] = ""
				}
			case 1: // write unconditionally
				done := make(chan error, 1)
				if err := term.Set(t.Context(), Txn{Put: []Variable{New(name).Mutate([]byte(value))}}, func(err error) { done <- err }); err != nil {
					t.Fatal(err)
				}
				if err := <-done; err != nil {
					t.Fatal(err)
				}
				model[name] = value
			default: // compare and swap, which must fail when repeated with the old version
				v, ok, err := term.Store(t.Context(), old.Mutate([]byte(value)))
				if !ok || err != nil || string(v.Value()) != value {
					t.Fatalf("store %s: %v, %v, %v", name, v, ok, err)
				}
				model[name] = value
				if newest, ok, err := term.Store(t.Context(), old.Mutate([]byte("stale"))); ok || err != nil || newest.Version() != v.Version() {
					t.Fatalf("stale store of %s: %v, %v, %v", name, newest, ok, err)
				}
			}
		}
		awaitCleaned(t, f, s)

		// End the term with three writes pending.
		f.mu.Lock()
		logTerm.autoCommit = false
		f.mu.Unlock()
		for k := range 3 { // the next election commits a random prefix of these
			name, value := fmt.Sprint("v", k), fmt.Sprint("late ", rng.Uint64())
			err := term.Set(t.Context(), Txn{Put: []Variable{New(name).Mutate([]byte(value))}}, func(err error) {
				if err == nil {
					model[name] = value
				}
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		next := f.elect(rng.IntN(5), true /* autoCommit */)

		// All replicas, and a new one, must agree with each other and with the model.
		fresh := Open(f, cfg)
		for _, s := range append(states, fresh) {
			awaitApplied(t, s, next.start)
		}
		want := dump(states[0])
		for i, s := range append(states, fresh) {
			if got := dump(s); !slices.Equal(got, want) {
				t.Fatalf("state %d is\n%q, but state 0 is\n%q", i, got, want)
			}
		}
		fresh.Close()
		if len(want) != len(model) {
			t.Fatalf("%d variables, want %d", len(want), len(model))
		}
		for _, v := range states[0].All("") {
			if model[v.Name()] != string(v.Value()) {
				t.Fatalf("%s is %q, want %q", v.Name(), v.Value(), model[v.Name()])
			}
		}
	}
}

// awaitCleaned waits until cleaning has shrunk the log to twice the live data, plus some slack.
func awaitCleaned(t testing.TB, f *fakeLog, s *State) {
	t.Helper()
	const slack = 2000
	limit := 2*int(s.Stats().LiveBytes) + spareBytes + slack + minRewriteBytes
	for deadline := time.Now().Add(time.Minute); f.bytes() > limit; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("log has %d bytes, %d live, want at most %d", f.bytes(), s.Stats().LiveBytes, limit)
		}
	}
}

// TestPositions checks that a term counts neither an election nor the changes of a later term.
func TestPositions(t *testing.T) {
	f := newFakeLog()
	s := Open(f, Config{})
	defer s.Close()
	write := func(term *Term, name string) uint64 {
		v, ok, err := term.Store(t.Context(), New(name).Mutate([]byte("x")))
		if !ok || err != nil {
			t.Fatalf("store %s: %t, %v", name, ok, err)
		}
		return v.Version()
	}
	first := lead(t, s, f.elect(0, true))
	a := write(first, "a")
	second := lead(t, s, f.elect(0, true))
	b := write(second, "b")
	if inherited, current := first.Positions(); inherited != 0 || current != a {
		t.Errorf("the first term has the positions %d and %d, want 0 and %d", inherited, current, a)
	}
	if inherited, current := second.Positions(); inherited != a || current != b {
		t.Errorf("the second term has the positions %d and %d, want %d and %d", inherited, current, a, b)
	}
}
