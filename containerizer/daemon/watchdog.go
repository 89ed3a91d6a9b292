package daemon

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"mezzo/internal/cadence"
)

// No fixed deadline suits both a frozen containerd and a machine that is 60 times slower than usual.
// So each call has a generous deadline, and ends much earlier if containerd does not even answer pings.
const (
	pingInterval = time.Second
	// idleIntervals is how many ping intervals pass between two pings while nothing else calls containerd. A ping wakes both processes.
	idleIntervals = 5
	// maxMissedPings is how many ping intervals without an answer end all calls.
	maxMissedPings = 45

	callTimeout = 10 * time.Minute
)

// Both errors look like those of a containerd that is not running, which all callers handle.
var (
	errSilent  = status.Error(codes.Unavailable, "containerd does not answer: restart it")
	errOverdue = status.Error(codes.Unavailable, "containerd did not finish a call in time")
)

// watchdog pings containerd, and puts deadlines on the calls of a client.
type watchdog struct {
	isUsed atomic.Bool // a call has begun, or a wait for a process has ended, since the last ping

	mu sync.Mutex
	// missed counts ticks, not time, so that a pause of this process is not blamed on containerd.
	missed int
	alive  context.Context // canceled while missed >= maxMissedPings
	giveUp context.CancelFunc
}

// newClient returns a client for the containerd at address, and the watchdog of its calls.
func newClient(address, namespace string) (*containerd.Client, *watchdog, error) {
	w := &watchdog{}
	w.alive, w.giveUp = context.WithCancel(context.Background())
	c, err := containerd.New(address, containerd.WithDefaultNamespace(namespace), containerd.WithExtraDialOpts([]grpc.DialOption{
		grpc.WithChainUnaryInterceptor(retrySnapshots, w.unary), grpc.WithChainStreamInterceptor(w.stream),
		// With the client's default, a restarted containerd would seem silent for up to 10 s more.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: pingInterval / 10, Multiplier: 2, MaxDelay: pingInterval}, MinConnectTimeout: 10 * time.Second,
		}),
	}))
	return c, w, err
}

// Silence returns how long containerd has not answered. It is 0 if containerd answers within a second.
func (d *Daemon) Silence() time.Duration {
	d.watchdog.mu.Lock()
	defer d.watchdog.mu.Unlock()
	return time.Duration(d.watchdog.missed) * pingInterval
}

// run pings containerd until ctx ends. One ping is outstanding at a time, and a late answer counts.
func (w *watchdog) run(ctx context.Context, c *containerd.Client) {
	tick := cadence.After(pingInterval)
	var pings sync.WaitGroup
	defer pings.Wait()
	answer := make(chan error, 1)
	for outstanding, untilPing := false, 0; ; {
		select {
		case <-ctx.Done():
			return
		case err := <-answer:
			outstanding = false
			w.count(err == nil)
			if err != nil {
				untilPing = 0
			}
		case <-tick:
			tick = cadence.After(pingInterval)
			if outstanding {
				w.count(false)
				continue
			}
			if untilPing--; !w.isUsed.Swap(false) && untilPing > 0 {
				continue
			}
			outstanding, untilPing = true, idleIntervals
			pings.Go(func() {
				_, err := c.Version(ctx)
				answer <- err
			})
		}
	}
}

// count records the outcome of one ping interval.
func (w *watchdog) count(answered bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !answered {
		w.missed++
		if w.missed >= maxMissedPings {
			w.giveUp()
		}
		return
	}
	w.missed = 0
	if w.alive.Err() != nil {
		w.alive, w.giveUp = context.WithCancel(context.Background())
	}
}

// whileAlive returns a context that ends with errSilent when the watchdog gives up.
func (w *watchdog) whileAlive(ctx context.Context) (_ context.Context, release func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ctx, cancel := context.WithCancelCause(ctx)
	if w.alive.Err() != nil {
		cancel(errSilent) // at once, so that the call is not queued for a containerd that wakes up later
	}
	stop := context.AfterFunc(w.alive, func() { cancel(errSilent) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// unary is the interceptor for calls with one answer.
func (w *watchdog) unary(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	name := method[strings.LastIndexByte(method, '.')+1:]
	if name == "Tasks/Wait" { // it lasts as long as the process
		defer w.isUsed.Store(true) // it also ends if containerd dies
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	if name != "Version/Version" {
		w.isUsed.Store(true)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, callTimeout, errOverdue)
	defer cancel()
	// Pings go on during a silence. So does a start: containerd may still run the command when it wakes
	// up, and the task must not have been reported as failed by then.
	if name != "Version/Version" && name != "Tasks/Start" {
		var release func()
		ctx, release = w.whileAlive(ctx)
		defer release()
	}
	return explainEnd(ctx, invoke(ctx, method, req, reply, cc, opts...))
}

// stream is the interceptor for streams, which carry blobs of any size.
func (w *watchdog) stream(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	w.isUsed.Store(true)
	ctx, release := w.whileAlive(ctx)
	s, err := open(ctx, desc, cc, method, opts...)
	if err != nil {
		defer release()
		return nil, explainEnd(ctx, err)
	}
	context.AfterFunc(s.Context(), release) // gRPC cancels that context when the stream ends
	return watchedStream{s, ctx}, nil
}

type watchedStream struct {
	grpc.ClientStream
	ctx context.Context
}

func (s watchedStream) SendMsg(m any) error { return explainEnd(s.ctx, s.ClientStream.SendMsg(m)) }
func (s watchedStream) RecvMsg(m any) error { return explainEnd(s.ctx, s.ClientStream.RecvMsg(m)) }

// explainEnd returns the watchdog's reason if it ended a call, and err otherwise.
func explainEnd(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && (errors.Is(cause, errSilent) || errors.Is(cause, errOverdue)) {
		return cause
	}
	return err
}
