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

// Listener passes each new connection through the function Accept. It does so concurrently, so that a slow client
// does not delay others.
type Listener struct {
	net.Listener
	cfg   Config
	log   *slog.Logger
	conns chan *Conn
	ctx   context.Context
	stop  context.CancelFunc
	begin sync.Once
}

// NewListener returns a listener for the connections of l.
func NewListener(l net.Listener, cfg Config, log *slog.Logger) *Listener {
	ctx, stop := context.WithCancel(context.Background())
	return &Listener{Listener: l, cfg: cfg, log: log, conns: make(chan *Conn), ctx: ctx, stop: stop}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	l.begin.Do(func() { go l.run() })
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// acceptPause is the wait after a connection could not be accepted.
const acceptPause = 200 * time.Millisecond

func (l *Listener) run() {
	for {
		c, err := l.Listener.Accept()
		switch {
		case err == nil:
			go l.greet(c)
		case l.ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			l.stop()
			return
		default: // such as too many open files, which any client can cause for a while
			l.log.Warn("can't accept a connection; retrying", "err", err)
			_ = pause.For(l.ctx, acceptPause)
		}
	}
}

func (l *Listener) greet(c net.Conn) {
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
