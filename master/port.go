package master

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"mezzo/access/channel"
	"mezzo/internal/preface"
)

// port shares the master's one port between its servers. Agents and replicas of the log,
// which say by their first bytes what they are, get a gRPC server each; net/http serves the
// rest.
//
// Agents go through the door before anything else is done for them. Without it thousands of
// goroutines are ready to run when all agents return at once, and Go runs them in the order
// in which they became ready: the one that renews the lease on the log waits for more than a
// second, and the master is deposed. Replicas never wait.
type port struct {
	listener net.Listener
	log      *slog.Logger
	door     *door
	entries  [preface.Replica + 1]*entry // by preface.Kind
	channel  channel.Config              // which connections are taken; set before run
	closed   bool                        // agents need a certificate; set before run
}

const (
	// prefaceTimeout bounds how long a connection may take to say what it is.
	prefaceTimeout = 10 * time.Second
	// acceptPause is the wait after a connection could not be accepted, for example
	// because the process has too many open files.
	acceptPause = 50 * time.Millisecond
)

func newPort(l net.Listener, log *slog.Logger, d *door) *port {
	p := &port{listener: l, log: log, door: d}
	for i := range p.entries {
		p.entries[i] = &entry{addr: l.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	}
	return p
}

// run accepts connections until ctx ends.
func (p *port) run(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { _ = p.listener.Close() })()
	var sorting sync.WaitGroup
	defer sorting.Wait()
	for {
		c, err := p.listener.Accept()
		switch {
		case err == nil:
			sorting.Go(func() { p.sort(ctx, c) })
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default:
			p.log.Warn("can't accept a connection; retrying", "err", err)
			select {
			case <-time.After(acceptPause):
			case <-ctx.Done():
			}
		}
	}
}

// sort gives a connection to the server that it is for.
func (p *port) sort(ctx context.Context, raw net.Conn) {
	ctx, cancel := context.WithTimeoutCause(ctx, maxWait, refusal{reason: crowded}) // for the handshake and the door together
	defer cancel()
	accepted, err := channel.Accept(ctx, raw, p.channel)
	if err != nil {
		p.log.Debug("connection rejected", "from", raw.RemoteAddr().String(), "err", err)
		return
	}
	var c net.Conn = accepted
	stop := context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
	_ = c.SetReadDeadline(time.Now().Add(prefaceTimeout))
	kind, head, err := preface.Read(c)
	if !stop() || err != nil {
		_ = c.Close()
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	if p.closed && accepted.RemoteAddr().(channel.Addr).Machine.Kind == "" {
		kind = preface.Other // a stranger gets no place at the door; net/http refuses it, and bounds idle connections
	}
	begun := &begun{c, head}
	switch c = begun; kind {
	case preface.Agent:
		leave, refusal := p.door.enter(ctx)
		c = &passing{c, &pass{c.RemoteAddr(), leave, refusal}}
	case preface.Other:
		c = &batchConn{begun: begun}
	case preface.Replica:
	}
	p.entries[kind].offer(c)
}

// begun is a connection of which something was read.
type begun struct {
	net.Conn
	head []byte // what was read, and is to be read again
}

// Read implements net.Conn.
func (c *begun) Read(b []byte) (int, error) {
	if len(c.head) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.head)
	if c.head = c.head[n:]; len(c.head) == 0 {
		c.head = nil
	}
	return n, nil
}

// CloseWrite is what net/http looks for, so that a peer sees the whole of a last answer.
func (c *begun) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// entry is the listener of one server.
type entry struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once // closes closed
}

// offer hands c to the server, or closes it if the server has ended.
func (e *entry) offer(c net.Conn) {
	select {
	case e.conns <- c:
	case <-e.closed:
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (e *entry) Accept() (net.Conn, error) {
	select {
	case c := <-e.conns:
		return c, nil
	case <-e.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. The port itself stays open for the other servers.
func (e *entry) Close() error {
	e.once.Do(func() { close(e.closed) })
	return nil
}

// Addr implements net.Listener.
func (e *entry) Addr() net.Addr { return e.addr }
