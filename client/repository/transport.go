package repository

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/internal/liveness"
)

var traffic atomic.Int64

// Traffic returns a number that grows whenever this process sends a part of a blob, or receives a part of an answer.
func Traffic() int64 { return traffic.Load() }

// watchedTransport ends a request, of any size, when no byte has moved for some time.
type watchedTransport struct {
	next     *http.Transport
	patience time.Duration
}

// RoundTrip implements http.RoundTripper.
func (t *watchedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	silent := fmt.Errorf("%w for %v", liveness.ErrSilent, t.patience)
	timer := time.AfterFunc(t.patience, func() { cancel(silent) })
	end := func() {
		timer.Stop()
		cancel(nil)
	}
	r = r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = &sentBody{r.Body, timer, t.patience}
	}
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		err = causeOr(ctx, err)
		end()
		return nil, err
	}
	timer.Stop()
	traffic.Add(1)
	resp.Body = &receivedBody{resp.Body, ctx, timer, t.patience, end}
	return resp, nil
}

func causeOr(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// sentBody lets the timer run except during a Read, because a slow source is not the server's fault.
type sentBody struct {
	io.ReadCloser
	timer    *time.Timer
	patience time.Duration
}

func (b *sentBody) Read(p []byte) (int, error) {
	b.timer.Stop()
	defer b.timer.Reset(b.patience)
	n, err := b.ReadCloser.Read(p)
	traffic.Add(int64(n))
	return n, err
}

// receivedBody lets the timer run only during a Read.
type receivedBody struct {
	io.ReadCloser
	ctx      context.Context
	timer    *time.Timer
	patience time.Duration
	end      func()
}

func (b *receivedBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.patience)
	defer b.timer.Stop()
	n, err := b.ReadCloser.Read(p)
	traffic.Add(int64(n))
	if err != nil && err != io.EOF { //nolint:errorlint // readers return io.EOF itself
		err = causeOr(b.ctx, err)
	}
	return n, err
}

func (b *receivedBody) Close() error {
	defer b.end()
	return b.ReadCloser.Close()
}

// lent is the body of a request in a buffer that kopia uses again. net/http may still read a body after a request has failed.
type lent struct {
	io.ReadSeekCloser
	mu   sync.Mutex
	over bool
}

func (l *lent) Read(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		return 0, fs.ErrClosed
	}
	return l.ReadSeekCloser.Read(p)
}

func (l *lent) Close() error { return nil }

func (l *lent) takeBack() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.over = true
	_ = l.ReadSeekCloser.Close() // it was only read
}
