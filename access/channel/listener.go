package channel

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"mezzo/internal/pause"
)

// Listener is a net.Listener that serves TLS and plaintext on one port. Each connection is set up in
// its own goroutine, so that a slow TLS handshake does not delay other connections.
type Listener struct {
	net.Listener
	cfg       Config
	log       *slog.Logger
	conns     chan *Conn      // connections that are ready for Listener.Accept
	ctx       context.Context // ends when the listener is closed
	stop      context.CancelFunc
	startOnce sync.Once // starts run at the first call of Accept
}

// NewListener returns a listener for the connections of l.
func NewListener(l net.Listener, cfg Config, log *slog.Logger) *Listener {
	ctx, stop := context.WithCancel(context.Background())
	return &Listener{Listener: l, cfg: cfg, log: log, conns: make(chan *Conn), ctx: ctx, stop: stop}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	l.startOnce.Do(func() { go l.run() })
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// acceptRetryDelay is the wait after a connection could not be accepted.
const acceptRetryDelay = 200 * time.Millisecond

// run accepts raw connections until the listener is closed.
func (l *Listener) run() {
	for {
		c, err := l.Listener.Accept()
		switch {
		case err == nil:
			go l.setUp(c)
		case l.ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			l.stop()
			return
		default: // such as too many open files, which any client can cause for a while
			l.log.Warn("can't accept a connection; retrying", "err", err)
			_ = pause.For(l.ctx, acceptRetryDelay)
		}
	}
}

// setUp performs the TLS handshake on c, if any, and hands the connection to Listener.Accept.
func (l *Listener) setUp(c net.Conn) {
	accepted, err := Accept(l.ctx, c, l.cfg)
	if err != nil {
		l.log.Debug("connection rejected", "from", c.RemoteAddr().String(), "err", err)
		return
	}
	select {
	case l.conns <- accepted:
	case <-l.ctx.Done():
		_ = accepted.Close()
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.stop()
	return l.Listener.Close()
}
