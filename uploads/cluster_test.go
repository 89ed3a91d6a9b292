package uploads

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"mezzo/access/guard"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/uploads"
	"mezzo/client/push"
	"mezzo/internal/testenv"
	"mezzo/replog/state"
)

// memoryLog is a log that all masters see at once.
type memoryLog struct {
	mu        sync.Mutex
	variables map[string]state.Variable
	position  uint64
	changed   chan struct{} // closed and replaced by each Set
}

func (l *memoryLog) Get(name string) state.Variable {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.variables[name]
}

func (l *memoryLog) All(prefix string) []state.Variable {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.Collect(maps.Values(l.variables))
	return slices.DeleteFunc(all, func(v state.Variable) bool { return !strings.HasPrefix(v.Name(), prefix) })
}

func (l *memoryLog) Next(ctx context.Context, name string, version uint64) (state.Variable, error) {
	for ctx.Err() == nil {
		l.mu.Lock()
		v, changed := l.variables[name], l.changed
		l.mu.Unlock()
		if v.Version() != version {
			return v, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return state.Variable{}, ctx.Err()
}

// memoryTerm writes to a memoryLog until ctx ends.
type memoryTerm struct {
	*memoryLog
	ctx context.Context
}

func (t memoryTerm) Fetch(_ context.Context, name string) (state.Variable, error) {
	return t.Get(name), t.ctx.Err()
}

func (t memoryTerm) Set(_ context.Context, txn state.Txn, done func(error)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return t.ctx.Err()
	}
	t.position++
	for _, v := range txn.Put {
		t.variables[v.Name()] = state.Restore(v.Name(), t.position, v.Value())
	}
	for _, v := range txn.Delete {
		delete(t.variables, v.Name())
	}
	close(t.changed)
	t.changed = make(chan struct{})
	done(nil)
	return nil
}

// cluster is three open masters in this process. They don't run Maintain; a test calls round instead.
type cluster struct {
	t       testing.TB
	log     *memoryLog
	masters []*testMaster
	leader  atomic.Pointer[testMaster]
	resign  func()
	client  *push.Client

	upgrading atomic.Bool // some machine runs the previous release
}

type testMaster struct {
	*Store
	addr string
	down atomic.Bool // it closes each connection
}

func startCluster(t testing.TB) *cluster {
	c := &cluster{t: t, log: &memoryLog{variables: map[string]state.Variable{}, changed: make(chan struct{})}, resign: func() {}}
	quiet := slog.New(slog.DiscardHandler)
	open := must(guard.New(guard.Config{}, guard.Deps{Log: quiet, Audit: quiet}))
	for range 3 {
		m, cfg := &testMaster{}, Default()
		cfg.Dir, cfg.MinFreeBytes = t.TempDir(), 0
		m.Store = must(Open(cfg, Deps{
			Log: quiet, Variables: c.log, Masters: func() []string { return c.addresses(m) }, Guard: func() *guard.Guard { return open },
			Ledger: sync.OnceValue(func() *ledger.Ledger { return ledger.New(nil) }),
			Uses:   func(context.Context) ([]uploads.Use, error) { return nil, nil },

			IsCurrent: func() bool { return !c.upgrading.Load() },
		}))
		server := httptest.NewServer(m)
		t.Cleanup(server.Close)
		t.Cleanup(m.stop)
		m.addr = server.Listener.Addr().String()
		c.masters = append(c.masters, m)
	}
	c.client = &push.Client{HTTP: &http.Client{}, Leader: func(context.Context) (string, error) { return c.leader.Load().addr, nil }}
	c.elect(c.masters[0])
	t.Cleanup(func() { c.resign() })
	return c
}

func (m *testMaster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case m.down.Load():
		panic(http.ErrAbortHandler)
	case strings.HasPrefix(r.URL.Path, uploads.MachinePath):
		m.ServeMachine(w, r)
	default:
		m.ServeUser(w, r)
	}
}

// addresses returns the addresses of all masters, that of first in front.
func (c *cluster) addresses(first *testMaster) []string {
	all := []string{first.addr}
	for _, m := range c.masters {
		if m != first {
			all = append(all, m.addr)
		}
	}
	return all
}

// elect ends the current term and begins one of m.
func (c *cluster) elect(m *testMaster) {
	c.resign()
	ctx, cancel := context.WithCancel(context.Background())
	var leading sync.WaitGroup
	leading.Go(func() { m.Lead(ctx, memoryTerm{c.log, ctx}) })
	c.resign = func() {
		cancel()
		leading.Wait()
	}
	testenv.Until(c.t, "the master leads", func() bool { return m.term.Load() != nil })
	c.leader.Store(m)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
