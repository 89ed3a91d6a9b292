package replog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"mezzo/api/errs"
	api "mezzo/api/wire/replog"
	"mezzo/internal/testenv"
)

// ensemble runs several replicas in the test process, with real sockets and disks.
type ensemble struct {
	t     testing.TB
	addrs []string
	cfg   Config // shared by all replicas, except for Dir, Addr and Peers
	nodes []*replica
}

type replica struct {
	dir, addr string
	log       *Log // nil while the replica is stopped
	server    *grpc.Server
}

// freeAddrs returns n addresses that stay free while their replicas are down.
func freeAddrs(n int) (addrs []string) {
	for range n {
		addrs = append(addrs, testenv.FreeAddr())
	}
	return addrs
}

// newEnsemble starts n empty replicas, which are stopped at the end of the test. None of them leads
// until elect is called.
func newEnsemble(t testing.TB, n int, cfg Config) *ensemble {
	t.Helper()
	e := &ensemble{t: t, addrs: freeAddrs(n), cfg: cfg}
	e.cfg.Bootstrap = true
	if e.cfg.Tick == 0 {
		e.cfg.Tick = 100 * time.Millisecond // long enough for a leader to keep its lease on a busy machine
	}
	for i := range n {
		e.nodes = append(e.nodes, &replica{dir: t.TempDir(), addr: e.addrs[i]})
		e.start(i)
	}
	t.Cleanup(func() {
		for i := range e.nodes {
			e.stop(i)
		}
	})
	return e
}

func (e *ensemble) open(i int) (*Log, error) {
	cfg := e.cfg
	cfg.Dir = e.nodes[i].dir
	cfg.Addr = e.addrs[i]
	cfg.Peers = slices.Clone(e.addrs)
	if cfg.Grow {
		cfg.Peers, cfg.Invited = nil, cfg.Peers
	}
	if cfg.SegmentBytes == 0 {
		cfg.SegmentBytes = 1 << 20
	}
	return Open(cfg, Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }})
}

func (e *ensemble) start(i int) {
	e.t.Helper()
	n := e.nodes[i]
	log, err := e.open(i)
	if err != nil {
		e.t.Fatal(err)
	}
	listener, err := net.Listen("tcp", n.addr)
	if err != nil {
		e.t.Fatal(err)
	}
	n.log, n.server = log, grpc.NewServer(grpc.MaxRecvMsgSize(api.MaxMessageBytes))
	api.RegisterReplicaServer(n.server, log.Server())
	go n.server.Serve(listener)
}

func (e *ensemble) stop(i int) {
	n := e.nodes[i]
	if n.log == nil {
		return
	}
	if err := n.log.Close(); err != nil {
		e.t.Errorf("close %d: %v", i, err)
	}
	n.server.Stop()
	n.log = nil
}

// elect has all running replicas contend until one is elected and all others follow it. The others
// withdraw, so if a term ends early, nobody leads until the next call. It returns the leader's
// index and its term.
func (e *ensemble) elect() (int, *Term) {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	type result struct {
		i    int
		term *Term
	}
	results := make(chan result)
	n := 0
	for i, r := range e.nodes {
		if r.log != nil {
			n++
			go func() {
				term, _ := r.log.Elect(ctx)
				results <- result{i, term}
			}()
		}
	}
	var all []result
	for range n {
		if r := <-results; r.term != nil {
			all = append(all, r)
			cancel()
		}
	}
	if len(all) == 0 {
		e.t.Fatal("nobody was elected")
	}
	// A replica that withdrew too late may have promised a higher ballot, which ends the winner's
	// term. Return a term that has survived, or else repeat the election.
	for _, r := range all {
		if r.term.Confirm(e.t.Context()) == nil && e.awaitFollowers(r.i, r.term) {
			return r.i, r.term
		}
	}
	return e.elect()
}

// awaitFollowers waits until all running replicas follow i. It returns false if the term ends first.
func (e *ensemble) awaitFollowers(i int, term *Term) bool {
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	for _, r := range e.nodes {
		for r.log != nil {
			if leader, err := r.log.Leader(e.t.Context()); err != nil {
				e.t.Fatal(err)
			} else if leader == e.nodes[i].log.cfg.Addr {
				break
			}
			select {
			case <-ticker.C:
			case <-term.Done():
				return false
			}
		}
	}
	return true
}

// contents waits until all positions below end are readable, and returns their entries, each
// formatted as "<position> <data>".
func contents(t testing.TB, l *Log, end uint64) (all []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := l.Wait(ctx, end-1); err != nil {
		t.Fatal(err)
	}
	for entry, err := range l.Read(l.Begin(), end) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, fmt.Sprint(entry.Position, " ", string(entry.Data)))
	}
	return all
}

// appendAll appends each string as an entry, and returns the position after the last one.
func appendAll(t testing.TB, term *Term, data ...string) (end uint64) {
	t.Helper()
	for _, d := range data {
		p, err := term.AppendWait(t.Context(), []byte(d))
		if err != nil {
			t.Fatal(err)
		}
		end = p + 1
	}
	return end
}

// TestSingleReplica checks that a single replica elects itself and keeps its entries across a restart.
func TestSingleReplica(t *testing.T) {
	e := newEnsemble(t, 1, Config{})
	_, term := e.elect()
	end := appendAll(t, term, "a", "b", "c")
	if err := term.Confirm(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := contents(t, e.nodes[0].log, end)
	e.stop(0)
	if _, err := term.AppendWait(t.Context(), nil); !errors.Is(err, errs.Unavailable) {
		t.Fatalf("append to a closed log: %v", err)
	}
	e.start(0)
	_, term = e.elect()
	if got := contents(t, e.nodes[0].log, term.Start()); !slices.Equal(got, want) || len(got) != 3 {
		t.Fatalf("read %q, want %q", got, want)
	}
}

// TestFailover checks that three replicas agree, and survive the loss of a replica or of its disk. Each
// round stops the leader and restarts it, once with an empty directory.
func TestFailover(t *testing.T) {
	e := newEnsemble(t, 3, Config{})
	var want []string
	end := uint64(0)
	for round := range 4 {
		i, term := e.elect()
		for k := range 10 {
			text := fmt.Sprint("round ", round, " ", k)
			end = appendAll(t, term, text)
			want = append(want, fmt.Sprint(end-1, " ", text))
		}
		if got := contents(t, e.nodes[i].log, end); !slices.Equal(got, want) {
			t.Fatalf("round %d: read\n%q, want\n%q", round, got, want)
		}
		e.stop(i)
		select {
		case <-term.Done():
		default:
			t.Fatal("closing the log did not end its term")
		}
		// In one round, the stopped leader also loses its disk.
		if round == 2 {
			e.nodes[i].dir = t.TempDir()
		}

		// The other two replicas continue without it. It must catch up after its restart.
		j, term := e.elect()
		end = appendAll(t, term, "without")
		want = append(want, fmt.Sprint(end-1, " without"))
		e.start(i)
		if got := contents(t, e.nodes[i].log, end); !slices.Equal(got, want) {
			t.Fatalf("round %d: replica that came back reads\n%q, want\n%q", round, got, want)
		}
		// Before the next round stops another replica, this one must be a voter. With an empty
		// directory it has a new ID, which the leader has to promote first.
		restarted, err := e.nodes[i].log.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		e.awaitStatus(j, "the replica to vote", func(s *api.StatusReply) bool {
			return countVoters(s) == 3 && slices.ContainsFunc(s.GetMembers(), func(m *api.Member) bool { return m.GetId() == restarted.GetMember() })
		})
		if err := term.Resign(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func countVoters(s *api.StatusReply) (n int) {
	for _, m := range s.GetMembers() {
		if m.GetVotes() {
			n++
		}
	}
	return n
}

// awaitStatus polls replica i until its status satisfies ok. It fails the test after a minute.
func (e *ensemble) awaitStatus(i int, what string, ok func(*api.StatusReply) bool) {
	e.t.Helper()
	deadline := time.Now().Add(time.Minute)
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for ; ; <-ticker.C {
		s, err := e.nodes[i].log.Status(context.Background())
		if err != nil {
			e.t.Fatal(err)
		}
		if ok(s) {
			return
		}
		if time.Now().After(deadline) {
			e.t.Fatalf("waited too long for %s: %v", what, s)
		}
	}
}

// TestTruncate checks that truncation removes entries on all replicas and frees disk space, and that
// a replica that was down meanwhile still catches up.
func TestTruncate(t *testing.T) {
	e := newEnsemble(t, 3, Config{})
	i, term := e.elect()
	offline := (i + 1) % 3
	e.stop(offline)

	// Append 6 MB, and truncate all but the last 5 entries. With "x", 6 entries remain.
	big := string(make([]byte, 100<<10))
	var end uint64
	for range 60 {
		end = appendAll(t, term, big)
	}
	newBegin := end - 5
	done := make(chan error, 1)
	if err := term.Truncate(t.Context(), newBegin, func(err error) { done <- err }); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	end = appendAll(t, term, "x")
	e.start(offline)
	for _, n := range e.nodes {
		if got := contents(t, n.log, end); len(got) != 6 || n.log.Begin() != newBegin {
			t.Errorf("%s has %d entries from %d on, want 6 from %d", n.addr, len(got), n.log.Begin(), newBegin)
		}
		for _, err := range n.log.Read(1, end) {
			if !errors.Is(err, ErrTruncated) {
				t.Fatalf("read from 1: %v", err)
			}
		}
	}
	// The remaining 500 KB may occupy at most three segments of 1 MiB.
	if bytes := e.nodes[i].log.DiskBytes(); bytes > 3<<20 {
		t.Errorf("%d bytes of disk for 500 KB", bytes)
	}
	if err := term.Truncate(t.Context(), end+100, func(error) {}); !errors.Is(err, errs.Invalid) {
		t.Errorf("truncation beyond the end: got %v, want errs.Invalid", err)
	}
	if err := term.Append(t.Context(), make([]byte, maxEntryBytes+1), nil); !errors.Is(err, errs.Exhausted) {
		t.Errorf("oversized append: got %v, want errs.Exhausted", err)
	}
}

// TestConcurrentAppends checks that concurrent writers of small and large entries each get increasing
// positions, and that all their entries reach the log.
func TestConcurrentAppends(t *testing.T) {
	e := newEnsemble(t, 3, Config{SegmentBytes: 16 << 20})
	i, term := e.elect()
	var wg sync.WaitGroup
	var lastPosition atomic.Uint64
	appends := testenv.Rounds(50)
	for k := range 20 {
		wg.Go(func() {
			last := uint64(0)
			for n := range appends {
				data := make([]byte, 1+(k*n)%7*30_000) // from 1 byte to 180 KB
				p, err := term.AppendWait(t.Context(), data)
				if err != nil || p <= last {
					t.Errorf("append %d of %d: position %d after %d, %v", n, k, p, last, err)
					return
				}
				last = p
			}
			// Atomically raise lastPosition to the last position of this writer.
			for old := lastPosition.Load(); old < last && !lastPosition.CompareAndSwap(old, last); old = lastPosition.Load() {
			}
		})
	}
	wg.Wait()
	if got := contents(t, e.nodes[i].log, lastPosition.Load()+1); len(got) != 20*appends {
		t.Errorf("%d entries, want %d", len(got), 20*appends)
	}
}

// TestGrow checks that a log with one replica can grow to three without losing entries, and that
// Open then rejects a configuration that lists only two replicas.
func TestGrow(t *testing.T) {
	e := newEnsemble(t, 1, Config{})
	_, term := e.elect()
	appendAll(t, term, "alone")

	// Restart the replica with two empty peers. The leader promotes both.
	e.addrs = append(e.addrs, freeAddrs(2)...)
	e.stop(0)
	for i := 1; i < 3; i++ {
		e.nodes = append(e.nodes, &replica{dir: t.TempDir(), addr: e.addrs[i]})
	}
	for i := range 3 {
		e.start(i)
	}
	i, term := e.elect()
	end := appendAll(t, term, "more")
	e.awaitStatus(i, "three members", func(s *api.StatusReply) bool { return countVoters(s) == 3 })
	for _, n := range e.nodes {
		if got := contents(t, n.log, end); len(got) != 2 {
			t.Errorf("%s reads %q, want 2 entries", n.addr, got)
		}
	}

	// Once replica 1 knows of three voters, it must refuse to start with only two peers.
	e.awaitStatus(1, "members to be known", func(s *api.StatusReply) bool { return countVoters(s) == 3 })
	e.stop(1)
	all := e.addrs
	e.addrs = e.addrs[:2]
	if l, err := e.open(1); !errors.Is(err, errs.Conflict) {
		t.Errorf("Open with two of three peers = %v, %v; want errs.Conflict", l, err)
	}
	e.addrs = all
}
