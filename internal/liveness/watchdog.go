package liveness

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrSilent means that a peer did not answer in time.
var ErrSilent = errors.New("no answer")

// Watchdog cancels a context when a stream or transfer makes no progress.
type Watchdog struct {
	limit  time.Duration
	timer  *time.Timer
	cancel context.CancelCauseFunc
}

// Watch returns a context that ends once Progress has not been called for the time limit. Its cause
// then wraps ErrSilent. The caller must call Stop.
func Watch(ctx context.Context, limit time.Duration) (context.Context, *Watchdog) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(fmt.Errorf("%w for %v", ErrSilent, limit)) })
	return ctx, &Watchdog{limit: limit, timer: timer, cancel: cancel}
}

// Progress restarts the time limit. Any goroutine may call it.
func (w *Watchdog) Progress() { w.timer.Reset(w.limit) }

// Stop cancels the context and releases the timer.
func (w *Watchdog) Stop() {
	w.timer.Stop()
	w.cancel(nil)
}
