package agent

// These tests check that the linker stays connected to the leading master and backs off between
// attempts. They run it on synctest's fake clock, with streams made of channels and an owner that
// records the callbacks. The linker is the agent's connection manager (link.go). It is "attached"
// once a master has answered its Hello with a Welcome.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"mezzo/agent/masterlink"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/features"
	"mezzo/api/wire/link"
	"mezzo/client/election"
)

// fakeStream implements stream with channels. The test acts as the master by writing to s.deliver.
type fakeStream struct {
	ctx     context.Context
	sent    chan *link.FromAgent
	deliver chan *link.FromMaster // close it to end the stream
	trailer metadata.MD
}

func (s *fakeStream) Send(m *link.FromAgent) error {
	select {
	case s.sent <- m:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s *fakeStream) Recv() (*link.FromMaster, error) {
	select {
	case m, ok := <-s.deliver:
		if !ok {
			return nil, io.EOF
		}
		return m, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

func (s *fakeStream) Trailer() metadata.MD { return s.trailer }

// fakeOwner stands in for the agent's loop, which receives the linker's callbacks. It also provides
// the dialer.
type fakeOwner struct {
	begin  time.Time // when the linker started
	fatal  error     // the error that the callback "attached" returns
	busyIn string    // the callback that blocks until its context is canceled
	onDial func(addr string) (*fakeStream, error)
	stuck  atomic.Bool

	mu       sync.Mutex
	lines    []string      // a log of dials and callbacks
	dialed   []string      // the address of each attempt
	streams  []*fakeStream // one per successful dial
	outboxes []*outbox     // the queues of messages to the master, one per accepted Welcome
}

// withLock runs f while holding d.mu.
func (d *fakeOwner) withLock(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

func (d *fakeOwner) logf(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, fmt.Sprintf(format, args...))
}

// wait blocks until ctx ends if callback is d.busyIn. This imitates a loop whose inbox is full.
func (d *fakeOwner) wait(ctx context.Context, callback string) error {
	if callback != d.busyIn {
		return nil
	}
	<-ctx.Done()
	return ctx.Err()
}

func (d *fakeOwner) hello(ctx context.Context) (*link.Hello, error) {
	return &link.Hello{Agent: &v1.AgentInfo{Hostname: proto.String("h")}}, d.wait(ctx, "hello")
}

func (d *fakeOwner) attached(ctx context.Context, w *link.Welcome, c *outbox) error {
	d.logf("attached as %s", w.GetAgentId().GetValue())
	d.withLock(func() { d.outboxes = append(d.outboxes, c) })
	return errors.Join(d.fatal, d.wait(ctx, "attached"))
}

func (d *fakeOwner) received(ctx context.Context, m *link.FromMaster) error {
	d.logf("received %T", m.GetMessage())
	return d.wait(ctx, "received")
}

func (d *fakeOwner) detached(context.Context) error {
	d.logf("detached")
	return nil
}

func (d *fakeOwner) isAlive() bool { return !d.stuck.Load() }

func (d *fakeOwner) dial(ctx context.Context, addr string) (stream, func(), error) {
	d.logf("dial %s at %v", addr, time.Since(d.begin).Round(time.Second))
	d.withLock(func() { d.dialed = append(d.dialed, addr) })
	s, err := d.onDial(addr)
	if err != nil {
		return nil, nil, err
	}
	s.ctx = ctx
	d.withLock(func() { d.streams = append(d.streams, s) })
	return s, func() { d.logf("closed %s", addr) }, nil
}

func (d *fakeOwner) logged(line string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Contains(d.lines, line)
}

// noAnswer is a masterlink.Ask for masters that can't be reached.
func noAnswer(context.Context, string) (*link.FindLeaderReply, error) {
	return nil, errors.New("refused")
}

// startLinker runs a linker on the masters a and b; the returned function stops it and returns its
// error. The linker dials for the first time after a random backoff of up to one second.
func startLinker(t *testing.T, d *fakeOwner) func() error {
	t.Helper()
	det, err := election.Parse("a,b")
	if err != nil {
		t.Fatal(err)
	}
	d.begin = time.Now()
	l := &linker{
		lookout: masterlink.NewLookout(det, noAnswer), dial: d.dial, backoffFactor: time.Second, random: newRandom(), log: testLog(t), owner: d,
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- l.run(ctx) }()
	return func() error {
		cancel()
		return <-ended
	}
}

// advance moves the fake clock forward by d, and waits until all other goroutines are blocked.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func newStream() *fakeStream {
	return &fakeStream{sent: make(chan *link.FromAgent, 8), deliver: make(chan *link.FromMaster, 8)}
}

// welcome returns a Welcome for agent a1. It tells the linker to give up after 5s without a ping.
func welcome() *link.FromMaster {
	return &link.FromMaster{Message: &link.FromMaster_Welcome{Welcome: &link.Welcome{
		AgentId: &v1.AgentID{Value: proto.String("a1")}, PingIntervalMillis: 1000, MaxMissedPings: 5,
	}}}
}

func ping() *link.FromMaster {
	return &link.FromMaster{Message: &link.FromMaster_Ping{Ping: &link.Ping{}}}
}

// TestDialBackoff checks that the linker alternates between unreachable masters
// and backs off, even before the first attempt.
func TestDialBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeOwner{onDial: func(string) (*fakeStream, error) { return nil, errors.New("refused") }}
		stop := startLinker(t, d)
		synctest.Wait()
		d.withLock(func() {
			if len(d.dialed) > 0 {
				t.Error("dialed before any wait")
			}
		})
		advance(10 * time.Minute)
		if err := stop(); err != nil {
			t.Error(err)
		}
		// Expect an attempt every one to two seconds.
		if n := len(d.dialed); n < 300 || n > 602 || !slices.Equal(d.dialed[:3], []string{"a:5050", "b:5050", "a:5050"}) {
			t.Errorf("%d tries in ten minutes: %v", n, d.dialed)
		}
	})
}

// TestBeats checks that the agent sends a beat only if it has sent nothing else, and only while its loop works.
func TestBeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStream()
		d := &fakeOwner{onDial: func(string) (*fakeStream, error) {
			w := welcome()
			w.GetWelcome().BeatMillis, w.GetWelcome().MaxMissedPings = 1000, 100
			s.deliver <- w
			return s, nil
		}}
		stop := startLinker(t, d)
		beatsIn := func(wait time.Duration) (n int) {
			for advance(wait); len(s.sent) > 0; {
				if (<-s.sent).GetBeat() != nil {
					n++
				}
			}
			return n
		}
		beatsIn(2 * time.Second)
		if n := beatsIn(5 * time.Second); n != 5 {
			t.Errorf("an idle agent has sent %d beats in 5 s", n)
		}
		for range 5 {
			d.withLock(func() { d.outboxes[0].send(&link.FromAgent{}) })
			if beatsIn(900*time.Millisecond) > 0 {
				t.Error("a busy agent has sent a beat")
			}
		}
		d.stuck.Store(true)
		if n := beatsIn(5 * time.Second); n > 0 {
			t.Errorf("a stuck agent has sent %d beats", n)
		}
		d.stuck.Store(false)
		if beatsIn(time.Second) == 0 {
			t.Error("the beats have not resumed")
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
}

// TestPingTimeout checks that the linker stays connected while pings arrive, and reconnects
// when they stop.
func TestPingTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeOwner{onDial: func(string) (*fakeStream, error) {
			s := newStream()
			s.deliver <- welcome()
			return s, nil
		}}
		stop := startLinker(t, d)
		advance(2 * time.Second)
		for range 4 { // ping every 4s, just within the timeout of 5s
			d.withLock(func() { d.streams[0].deliver <- ping() })
			advance(4 * time.Second)
		}
		if d.logged("detached") {
			t.Fatalf("disconnected although the master sent pings: %v", d.lines)
		}
		// The last ping is 4s old. Wait out the rest of the timeout and the backoff.
		advance(3 * time.Second)
		if err := stop(); err != nil {
			t.Error(err)
		}
		if len(d.streams) != 2 || !d.logged("detached") {
			t.Errorf("did not reconnect after the pings stopped: %v", d.lines)
		}
	})
}

// TestWelcomeTimeout checks that the linker redials if no Welcome arrives within
// welcomeTimeout.
func TestWelcomeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeOwner{onDial: func(string) (*fakeStream, error) { return newStream(), nil }}
		stop := startLinker(t, d)
		// The extra 3s cover the backoffs before the first and the second dial.
		advance(welcomeTimeout + 3*time.Second)
		if err := stop(); err != nil {
			t.Error(err)
		}
		if len(d.dialed) != 2 {
			t.Errorf("%d tries: %v", len(d.dialed), d.lines)
		}
	})
}

// TestRedirectToLeader checks that the linker follows a redirect to the leader in a stream's
// trailer.
func TestRedirectToLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := newStream()
		leader.deliver <- welcome()
		d := &fakeOwner{onDial: func(addr string) (*fakeStream, error) {
			if addr == "leader:1" {
				return leader, nil
			}
			s := newStream()
			s.trailer = metadata.Pairs(link.LeaderTrailer, "leader:1")
			close(s.deliver)
			return s, nil
		}}
		stop := startLinker(t, d)
		advance(5 * time.Second)
		if !d.logged("attached as a1") {
			t.Errorf("not attached to the leader: %v", d.lines)
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
		if last := d.lines[len(d.lines)-1]; last != "closed leader:1" {
			t.Errorf("last event is %q, want the stream to the leader closed", last)
		}
	})
}

// TestIncompatibleMaster checks that the linker does not attach to a master which requires an unknown
// feature or is too old, and keeps retrying.
func TestIncompatibleMaster(t *testing.T) {
	checkMasterIsRefused(t, &features.Set{Release: "mezzo 9", Required: []string{"packed-tasks"}})
	checkMasterIsRefused(t, &features.Set{Release: "mezzo 0.2.0 (v0.2.0)"})
}

func checkMasterIsRefused(t *testing.T, set *features.Set) {
	synctest.Test(t, func(t *testing.T) {
		newer := welcome()
		newer.GetWelcome().Features = set
		d := &fakeOwner{onDial: func(string) (*fakeStream, error) {
			s := newStream()
			s.deliver <- newer
			return s, nil
		}}
		stop := startLinker(t, d)
		advance(10 * time.Second)
		if d.logged("attached as a1") || len(d.dialed) < 2 {
			t.Errorf("want several dials and no attach, got %v", d.lines)
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
}

// TestShutdownInsteadOfWelcomeReachesTheOwner checks that a Shutdown in reply to the Hello is passed
// to the owner, although the agent never attached.
func TestShutdownInsteadOfWelcomeReachesTheOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStream()
		s.deliver <- &link.FromMaster{Message: &link.FromMaster_Shutdown{Shutdown: &link.Shutdown{Message: "gone"}}}
		d := &fakeOwner{onDial: func(string) (*fakeStream, error) { return s, nil }}
		stop := startLinker(t, d)
		advance(time.Second)
		if !d.logged("received *link.FromMaster_Shutdown") || d.logged("attached as a1") {
			t.Errorf("want a Shutdown and no attach, got %v", d.lines)
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
}

// TestOutboxOverflowDisconnects checks that the linker disconnects when the master stops reading and the
// outbox overflows.
func TestOutboxOverflowDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStream()
		s.deliver <- welcome()
		d := &fakeOwner{onDial: func(string) (*fakeStream, error) { return s, nil }}
		stop := startLinker(t, d)
		advance(time.Second)
		d.withLock(func() {
			// Send more than fits into the queue, the batch that the sender may already have taken
			// from it, and the stream's buffer together.
			for range 2*maxQueued + cap(s.sent) + 2 {
				d.outboxes[0].send(&link.FromAgent{})
			}
		})
		synctest.Wait()
		if !d.logged("detached") {
			t.Error("still attached after the outbox overflowed")
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
}

// TestOwnersErrorEndsTheLinker checks that run returns an error from the owner instead of
// reconnecting.
func TestOwnersErrorEndsTheLinker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStream()
		s.deliver <- welcome()
		d := &fakeOwner{fatal: errors.New("disk"), onDial: func(string) (*fakeStream, error) { return s, nil }}
		l := &linker{
			lookout: masterlink.NewLookout(must(election.Parse("a")), noAnswer),
			dial:    d.dial, backoffFactor: time.Second, random: newRandom(), log: testLog(t), owner: d,
		}
		if err := l.run(t.Context()); !errors.Is(err, d.fatal) {
			t.Errorf("run = %v", err)
		}
	})
}

// TestStreamCanceledDuringCallback checks that the linker reconnects if the stream times out while the
// owner is busy.
func TestStreamCanceledDuringCallback(t *testing.T) {
	for _, callback := range []string{"hello", "attached", "received"} {
		t.Run(callback, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &fakeOwner{busyIn: callback, onDial: func(string) (*fakeStream, error) {
					s := newStream()
					s.deliver <- welcome()
					s.deliver <- ping()
					return s, nil
				}}
				stop := startLinker(t, d)
				advance(2 * welcomeTimeout)
				if err := stop(); err != nil || len(d.dialed) < 2 {
					t.Errorf("run = %v after %d dials, want it to reconnect", err, len(d.dialed))
				}
			})
		})
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
