package state

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"google.golang.org/grpc"

	api "mezzo/api/wire/replog"
	"mezzo/internal/testenv"
	"mezzo/replog"
)

// testReplica is a replica with real sockets and disks. It leads whenever it can.
type testReplica struct {
	t         testing.TB
	dir, addr string
	peers     []string
	log       *replog.Log
	state     *State
	server    *grpc.Server
	stop      context.CancelFunc
	stopped   chan struct{}

	mu     sync.Mutex
	leader *Term // nil while it does not lead
}

// start opens the replica and contends for leadership in the background, until shutdown.
func (s *testReplica) start() {
	s.t.Helper()
	l, err := replog.Open(replog.Config{Dir: s.dir, Addr: s.addr, Peers: s.peers, Bootstrap: true,
		SegmentBytes: 64 << 10, Tick: 10 * time.Millisecond},
		replog.Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }})
	if err != nil {
		s.t.Fatal(err)
	}
	listener, err := net.Listen("tcp", s.addr)
	if err != nil {
		s.t.Fatal(err)
	}
	s.log, s.state = l, Open(l, Config{SpareBytes: 8 << 10})
	s.server = grpc.NewServer()
	api.RegisterReplicaServer(s.server, l.Server())
	go s.server.Serve(listener)
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	s.stopped = make(chan struct{})
	go func() {
		defer close(s.stopped)
		for ctx.Err() == nil {
			w, err := l.Elect(ctx)
			if err != nil {
				continue
			}
			if term, err := s.state.Lead(ctx, w); err == nil {
				s.setLeader(term)
				select {
				case <-w.Done():
				case <-ctx.Done():
				}
			}
			s.setLeader(nil)
		}
	}()
}

func (s *testReplica) setLeader(l *Term) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader = l
}

func (s *testReplica) shutdown() {
	s.stop()
	s.state.Close()
	if err := s.log.Close(); err != nil {
		s.t.Error(err)
	}
	<-s.stopped
	s.server.Stop()
}

// op is a client's operation on a variable: the input of the model.
type op struct {
	name    string
	kind    string // fetch, store or expunge
	version uint64 // the version that the client last saw
	value   string
}

// outcome is the result of an op.
type outcome struct {
	unknown bool // the call failed, and may or may not have taken effect
	ok      bool // a store or expunge took effect; false after a version conflict
	// The variable after a fetch or a store, even after a conflict. An expunge returns neither field.
	version uint64
	value   string
}

// register is the model's state of one variable. The zero value means that it does not exist.
type register struct {
	version uint64
	value   string
}

// model specifies each variable as an independent compare-and-swap register. The log assigns the
// versions, so the model only requires that they increase.
var model = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byName := map[string][]porcupine.Operation{}
		for _, o := range history {
			byName[o.Input.(op).name] = append(byName[o.Input.(op).name], o)
		}
		var parts [][]porcupine.Operation
		for _, part := range byName {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return register{} },
	// Step reports whether the outcome is possible in the given state, and returns the next state. A
	// write with an unknown outcome takes effect if its version matches. If it really had no effect,
	// Porcupine can order it after all other operations.
	Step: func(state, input, output any) (bool, any) {
		r := state.(register)
		in := input.(op)
		out := output.(outcome)
		isRead := in.kind == "fetch" || (in.kind == "store" && !out.ok) // a rejected store returns the current variable
		if r.version == unknownVersion && isRead && !out.unknown && r.value == out.value {
			r.version = out.version // the first client to see the value reveals its version
		}
		sawCurrent := out.version == r.version && out.value == r.value
		switch {
		case in.kind == "fetch":
			return out.unknown || sawCurrent, r
		case out.unknown && in.version != r.version:
			return true, r
		case out.unknown && in.kind == "expunge":
			return true, register{}
		case out.unknown:
			return true, register{unknownVersion, in.value}
		case !out.ok: // a version conflict
			return in.version != r.version && (sawCurrent || in.kind == "expunge"), r
		case in.kind == "expunge":
			return in.version == r.version, register{}
		default: // a successful store
			return in.version == r.version && out.version > r.version && out.value == in.value, register{out.version, in.value}
		}
	},
}

// unknownVersion stands for the version written by a store whose outcome is unknown.
const unknownVersion = 1<<64 - 1

// TestLinearizable checks that operations on each variable are linearizable across leader changes.
// Clients fetch, store and expunge through the current leader while the test restarts leaders.
// Porcupine then checks the recorded history.
func TestLinearizable(t *testing.T) {
	addrs := []string{testenv.FreeAddr(), testenv.FreeAddr(), testenv.FreeAddr()}
	var replicas []*testReplica
	for _, addr := range addrs {
		s := &testReplica{t: t, dir: t.TempDir(), addr: addr, peers: slices.Clone(addrs)}
		replicas = append(replicas, s)
		s.start()
	}

	// Six clients run random operations on three variables, and record them in history.
	var mu sync.Mutex
	var history []porcupine.Operation
	startedAt := time.Now()
	ctx, stop := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for id := range 6 {
		clients.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), uint64(id)))
			seen := map[string]Variable{} // the last version of each variable that this client saw
			for n := 0; ctx.Err() == nil; n++ {
				s := replicas[rng.IntN(3)]
				s.mu.Lock()
				l := s.leader
				s.mu.Unlock()
				if l == nil {
					select {
					case <-time.After(time.Millisecond):
					case <-ctx.Done():
					}
					continue
				}
				name := fmt.Sprint("v", rng.IntN(3))
				old, ok := seen[name]
				if !ok {
					old = New(name)
				}
				in := op{name: name, kind: []string{"fetch", "store", "store", "expunge"}[rng.IntN(4)], version: old.Version(),
					value: fmt.Sprintf("%d.%d%s", id, n, strings.Repeat("x", rng.IntN(100)))}
				call := time.Since(startedAt).Nanoseconds()
				out, now := execute(l, in, old)
				mu.Lock()
				o := porcupine.Operation{ClientId: id, Input: in, Output: out, Call: call, Return: time.Since(startedAt).Nanoseconds()}
				if out.unknown && in.kind != "fetch" {
					o.Return = 1 << 62 // it may take effect at any later time, or never
				}
				history = append(history, o)
				mu.Unlock()
				delete(seen, name)
				if now.name != "" { // an expunge or a failed call returns no variable
					seen[name] = now
				}
			}
		})
	}

	// Meanwhile, restart the leader six times, or any replica if none leads.
	for round := range 6 {
		for before, now := -1, 0; before < 0 || now < before+150; { // wait for 150 more operations
			mu.Lock()
			now = len(history)
			if before < 0 {
				before = now
			}
			mu.Unlock()
			runtime.Gosched()
		}
		i := slices.IndexFunc(replicas, func(s *testReplica) bool { s.mu.Lock(); defer s.mu.Unlock(); return s.leader != nil })
		if i < 0 {
			i = round % 3
		}
		replicas[i].shutdown()
		replicas[i].start()
	}
	stop()
	clients.Wait()
	for _, s := range replicas {
		s.shutdown()
	}
	result, _ := porcupine.CheckOperationsVerbose(model, history, time.Minute)
	if result != porcupine.Ok {
		t.Fatalf("%d operations: %v", len(history), result)
	}
	t.Logf("%d operations", len(history))
}

// execute performs an operation, and returns its outcome and the variable that the call returned.
// old is the client's last copy of the variable; a write succeeds only if that version is still
// current.
func execute(term *Term, in op, old Variable) (outcome, Variable) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var current Variable
	var ok bool
	var err error
	switch in.kind {
	case "fetch":
		current, err = term.Fetch(ctx, in.name)
	case "store":
		current, ok, err = term.Store(ctx, old.Mutate([]byte(in.value)))
	default:
		ok, err = term.Expunge(ctx, old)
	}
	if err != nil {
		if !errors.Is(err, replog.ErrDemoted) && !errors.Is(err, context.DeadlineExceeded) &&
			!errors.Is(err, replog.ErrClosed) && !errors.Is(err, context.Canceled) {
			panic(err)
		}
		return outcome{unknown: true}, Variable{}
	}
	return outcome{ok: ok, version: current.Version(), value: string(current.Value())}, current
}
