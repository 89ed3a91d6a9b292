package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/agent/route"
	"mezzo/api/features"
	"mezzo/api/link"
	"mezzo/election"
	"mezzo/internal/pause"
)

const (
	// welcomeTimeout is how long a master may take to answer a Hello: agents wait in line
	// after a failover.
	welcomeTimeout = 30 * time.Second
)

var errSilent = errors.New("the master is silent")

// stream is one call of AgentLink.Attach.
type stream interface {
	Send(*link.FromAgent) error
	Recv() (*link.FromMaster, error)
	Trailer() metadata.MD
}

// dialer opens a stream to the master at addr. The returned function closes it.
type dialer func(ctx context.Context, addr string) (stream, func(), error)

// linker keeps the agent attached to the leader. It decides nothing: for each stream it calls its
// owner's methods in the order hello, attached, received…, detached.
type linker struct {
	detector election.Detector
	dial     dialer
	factor   time.Duration  // first wait before an attempt to attach, which doubles
	random   func() float64 // returns a number in [0, 1)
	log      *slog.Logger
	owner    linkOwner
}

// linkOwner is what a linker works for: the loop. An error of these methods ends the linker.
type linkOwner interface {
	hello(ctx context.Context) (*link.Hello, error)
	// attached comes once a master has accepted the agent. Messages for that master go to c.
	attached(ctx context.Context, w *link.Welcome, c *outbox) error
	received(ctx context.Context, m *link.FromMaster) error
	detached(ctx context.Context) error
}

// run keeps the agent attached until ctx ends. It waits before every attempt, also the first.
func (l *linker) run(ctx context.Context) error {
	r := route.New(l.factor)
	wait, next := r.First(l.random()), ""
	for addr := ""; ; {
		if err := pause.For(ctx, wait); err != nil {
			return nil
		}
		if next == "" {
			var err error
			if next, err = l.detector.Detect(ctx, addr); err != nil {
				l.log.Warn("no master found; retrying", "err", err)
				wait, next = r.Next(addr, route.Ending{}, l.random())
				continue
			}
		}
		addr = next
		end := l.attach(ctx, addr)
		switch {
		case ctx.Err() != nil, errors.Is(end.fatal, errEnded):
			return nil
		case end.fatal != nil:
			return end.fatal
		}
		wait, next = r.Next(addr, end.Ending, l.random())
		l.log.Warn("connection to the master ended", "master", addr, "leader", end.Leader, "retry_in", wait, "err", end.err)
	}
}

// ending is how a stream ended.
type ending struct {
	route.Ending
	err   error
	fatal error // an error from the owner, which also ends the linker
}

// attach opens a stream to the master at addr, and serves it until it ends.
func (l *linker) attach(ctx context.Context, addr string) ending {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(welcomeTimeout, func() { cancel(errSilent) })
	defer watchdog.Stop()
	s, closeStream, err := l.dial(ctx, addr)
	if err != nil {
		return ending{err: err}
	}
	defer closeStream()
	hello, err := l.owner.hello(ctx)
	if err != nil {
		return ending{fatal: err}
	}
	for _, m := range hello.Opening() {
		if s.Send(m) != nil {
			break // Recv returns the reason
		}
		watchdog.Reset(welcomeTimeout) // large parts take long
	}
	first, err := s.Recv()
	if err != nil {
		leader, comeBack := link.Refusal(s.Trailer())
		return ending{Ending: route.Ending{Leader: leader, ComeBack: comeBack}, err: why(ctx, err)}
	}
	w := first.GetWelcome()
	if w == nil {
		// A Shutdown, or an error of the master. The owner decides, and the stream ends.
		err := fmt.Errorf("master answered with %T", first.GetMessage())
		return ending{err: err, fatal: l.owner.received(ctx, first)}
	}
	if err := features.Link.Check(w.GetFeatures(), "master "+addr, "upgrade this agent; its tasks run on meanwhile"); err != nil {
		return ending{err: err}
	}
	return l.serve(ctx, cancel, s, w, watchdog)
}

// why returns why the agent ended a stream, or else gRPC's error.
func why(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// serve passes messages between the master and the owner.
func (l *linker) serve(
	ctx context.Context, cancel context.CancelCauseFunc, s stream, w *link.Welcome, watchdog *time.Timer,
) (end ending) {
	end.Welcomed = true
	silence := millis(max(1, w.GetPingIntervalMillis())) * time.Duration(max(1, w.GetMaxMissedPings()))
	watchdog.Reset(silence)
	c := newOutbox(cancel)
	if end.fatal = l.owner.attached(ctx, w, c); end.fatal != nil {
		return end
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		if err := c.sendAll(ctx, s); err != nil {
			cancel(err)
		}
	}()
	for end.fatal == nil {
		m, err := s.Recv()
		if err != nil {
			end.err = why(ctx, err)
			break
		}
		watchdog.Reset(silence)
		end.fatal = l.owner.received(ctx, m)
	}
	cancel(nil)
	<-sent
	if err := l.owner.detached(context.WithoutCancel(ctx)); end.fatal == nil {
		end.fatal = err
	}
	return end
}

// dialMaster returns how the agent connects to masters: with its certificate if it has one, otherwise
// in clear text. The master serves gRPC and HTTP on the same port, and distinguishes them by the first
// bytes of a connection.
func dialMaster(identity func() *authority.Identity) dialer {
	secure := insecure.NewCredentials()
	if identity != nil {
		secure = channel.Credentials(identity, authority.Master)
	}
	options := append(link.DialOptions(), grpc.WithTransportCredentials(secure), grpc.WithNoProxy())
	return func(ctx context.Context, addr string) (stream, func(), error) {
		conn, err := grpc.NewClient("passthrough:///"+addr, options...)
		if err != nil {
			return nil, nil, fmt.Errorf("connect to master %s: %w", addr, err)
		}
		s, err := link.NewAgentLinkClient(conn).Attach(ctx)
		if err != nil {
			return nil, nil, errors.Join(fmt.Errorf("attach to master %s: %w", addr, err), conn.Close())
		}
		return s, func() { _ = conn.Close() }, nil // a connection that can't be closed is of no use either
	}
}
