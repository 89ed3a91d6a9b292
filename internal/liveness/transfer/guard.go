// Package transfer applies the policy of package liveness to downloads from servers outside the
// cluster. A download may take any time as long as data keeps coming. A Guard ends an attempt that
// stalls, and Retries decides whether and when there is another.
package transfer

import (
	"context"
	"fmt"
	"io"
	"time"
)

// minRate is the speed, in bytes per second, below which a download counts as stalled. It is far below
// that of any working link, and ends a server's trickle of single bytes.
const minRate = 32

// Guard cancels a context when a download stalls. It is not safe for concurrent use.
type Guard struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	limit  time.Duration

	// What Reader has seen since the limit last started over.
	waited   time.Duration
	received int
}

// NewGuard returns a running Guard and the context that it cancels, with a *Failure as the cause. The
// server has the time limit to begin its answer. The caller must call Stop.
func NewGuard(ctx context.Context, limit time.Duration) (context.Context, *Guard) {
	ctx, cancel := context.WithCancelCause(ctx)
	stalled := &Failure{text: fmt.Sprintf("stalled: little or no data received for %v", limit), grave: true}
	return ctx, &Guard{ctx: ctx, cancel: cancel, limit: limit, timer: time.AfterFunc(limit, func() { cancel(stalled) })}
}

// Reset starts the time limit over, for a step that does not use Reader.
func (g *Guard) Reset() { g.timer.Reset(g.limit) }

// Stop cancels the context and releases the timer. Any goroutine may call it.
func (g *Guard) Stop() {
	g.timer.Stop()
	g.cancel(nil)
}

// Explain returns the reason why the context has ended, if it has, in place of the error that this
// caused. Otherwise it returns err.
func (g *Guard) Explain(err error) error {
	if err != nil && g.ctx.Err() != nil {
		return context.Cause(g.ctx)
	}
	return err
}

// Reader returns a reader that requires minRate of r, on average over the time limit. r must fail when
// the context ends. From now on only the time within Read counts, so that a slow local disk is not
// mistaken for a stalled server.
func (g *Guard) Reader(r io.Reader) io.Reader {
	g.timer.Stop()
	return guardedReader{r, g}
}

type guardedReader struct {
	source io.Reader
	*Guard
}

// maxRead limits a single Read. net/http fills the whole buffer from a chunked body before it returns,
// which would hide the progress of a slow download.
const maxRead = 32 << 10

func (r guardedReader) Read(p []byte) (int, error) {
	start := time.Now()
	r.timer.Reset(r.limit - r.waited)
	n, err := r.source.Read(p[:min(len(p), maxRead)])
	r.timer.Stop()
	r.waited += time.Since(start)
	r.received += n
	if float64(r.received) >= minRate*r.limit.Seconds() {
		r.waited, r.received = 0, 0
	}
	return n, err
}
