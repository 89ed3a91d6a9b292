package master

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"mezzo/access/channel"
	"mezzo/api/wire/preface"
	"mezzo/internal/cards"
	"mezzo/internal/clientnet"
	"mezzo/internal/deadline"
	"mezzo/internal/lanes"
	"mezzo/internal/liveness"
	"mezzo/master/httpapi"
)

// port multiplexes the master's TCP port between three servers. Agents and replicas of the log
// identify themselves in the first bytes that they send (package preface), and each kind has its own
// gRPC server. net/http serves all other connections.
//
// Agents must pass admission control (see admitter) before gRPC sees their connection. Otherwise, when
// all agents reconnect at once, thousands of goroutines become runnable. Go runs them in order, so
// the goroutine that renews the leader's lease waits for more than a second, and the master loses
// leadership. Replicas bypass admission control.
type port struct {
	listener     net.Listener
	log          *slog.Logger
	admitter     *admitter
	unknown      *deadline.Idle                    // connections still in their handshake or first header
	http2        *lanes.Lanes                      // by address; see admitHTTP2
	subListeners [preface.Replica + 1]*subListener // by preface.Kind
	channel      channel.Config                    // which connections are accepted; set before run
	requireCert  bool                              // agents and replicas need a certificate; set before run
}

const (
	// maxUnknownConns limits the connections that are in their handshake, or in the header of their first request. It
	// leaves room for all agents of a large cluster to reconnect at once.
	maxUnknownConns = 16_384
	// maxHTTP2Conns and maxHTTP2Streams limit the HTTP/2 connections of one address, and the requests on each.
	maxHTTP2Conns   = 8
	maxHTTP2Streams = 32
	// prefaceTimeout bounds how long a connection may take to send the bytes that identify its kind.
	prefaceTimeout = 10 * time.Second
	// acceptRetryDelay is the wait after a connection could not be accepted, for example
	// because the process has too many open files.
	acceptRetryDelay = 50 * time.Millisecond
)

func newPort(l net.Listener, log *slog.Logger, a *admitter) *port {
	p := &port{listener: l, log: log, admitter: a, unknown: deadline.NewIdle(maxUnknownConns), http2: lanes.New(maxHTTP2Conns)}
	for i := range p.subListeners {
		p.subListeners[i] = &subListener{addr: l.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	}
	return p
}

// run accepts connections until ctx ends. A master that listens on one card also listens on loopback, where the commands of its
// machine look for it.
func (p *port) run(ctx context.Context) {
	var loopback sync.WaitGroup
	defer loopback.Wait()
	if own, _ := netip.ParseAddrPort(p.listener.Addr().String()); own.Addr().IsGlobalUnicast() {
		if cards.Lacks(own.Addr()) {
			p.log.Warn("this machine does not have the address in --ip; nobody reaches the master until its network interface is up",
				"ip", own.Addr())
		}
		if l, err := liveness.Listen(ctx, net.JoinHostPort("127.0.0.1", strconv.Itoa(int(own.Port())))); err == nil {
			loopback.Go(func() { p.acceptAll(ctx, l) })
		} else {
			p.log.Warn("can't listen on loopback, so commands on this machine need --master", "err", err)
		}
	}
	p.acceptAll(ctx, p.listener)
}

func (p *port) acceptAll(ctx context.Context, l net.Listener) {
	unregisterClose := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer unregisterClose()
	var dispatchers sync.WaitGroup
	defer dispatchers.Wait()
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			dispatchers.Go(func() { p.dispatch(ctx, c) })
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default:
			p.log.Warn("can't accept a connection; retrying", "err", err)
			select {
			case <-time.After(acceptRetryDelay):
			case <-ctx.Done():
			}
		}
	}
}

// accept completes the TLS handshake, if any, and waits until a standby connection is used. It also returns when the
// client began to wait for an answer.
func (p *port) accept(ctx context.Context, raw net.Conn) (c *channel.Conn, began time.Time, err error) {
	began = time.Now()
	handshaking, cancel := context.WithTimeout(ctx, liveness.CallTimeout)
	c, err = channel.Accept(handshaking, raw, p.channel)
	cancel()
	if err != nil || !c.IsStandby() {
		return c, began, err
	}
	p.unknown.Set(raw, false)
	err = p.channel.Standbys.Wait(ctx, c)
	p.unknown.Set(raw, true)
	return c, time.Now(), err
}

// dispatch identifies the kind of a new connection, and hands it to the matching server.
func (p *port) dispatch(ctx context.Context, raw net.Conn) {
	raw = deadline.Watch(raw, clientnet.OfRemote(raw.RemoteAddr().String()))
	p.unknown.Set(raw, true)
	accepted, began, err := p.accept(ctx, raw)
	if err != nil {
		p.log.Debug("connection rejected", "from", raw.RemoteAddr().String(), "err", err)
		return
	}
	// One timeout covers both the handshake and the wait for admission.
	ctx, cancel := context.WithDeadlineCause(ctx, began.Add(maxAdmissionWait), refusal{reason: reasonOverloaded})
	defer cancel()
	var c net.Conn = accepted
	// If ctx ends, a deadline in the past interrupts preface.Read.
	stop := context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
	_ = c.SetReadDeadline(time.Now().Add(prefaceTimeout))
	kind, head, err := preface.Read(c)
	if !stop() || err != nil { // stop returns false if ctx has ended
		_ = c.Close()
		return
	}
	p.unknown.Set(raw, false)
	_ = c.SetReadDeadline(time.Time{})
	if p.requireCert && accepted.RemoteAddr().(channel.Addr).Machine.Kind == "" {
		// The peer has no machine certificate, so it must not occupy an agent's admission slot. Hand it
		// to net/http, which rejects agent and replica calls and limits idle connections.
		kind = preface.Other
	}
	if kind == preface.Other && preface.IsHTTP2(head) && accepted.RemoteAddr().(channel.Addr).Machine.Kind == "" {
		if c, err = p.admitHTTP2(ctx, c); err != nil {
			p.log.Debug("connection rejected", "from", raw.RemoteAddr().String(), "err", err)
			_ = accepted.Close()
			return
		}
	}
	peeked := &peekedConn{c, head}
	c = peeked
	switch kind {
	case preface.Agent:
		// Wait for admission. The ticket carries the outcome to the gRPC handler, which sends a refused
		// agent the reason.
		release, refusal := p.admitter.enter(ctx)
		c = &ticketConn{Conn: c, ticket: &ticket{Addr: c.RemoteAddr(), release: release, refusal: refusal}}
	case preface.Other:
		c = httpapi.BatchConn(peeked) // lets HTTP handlers combine many writes into one
	case preface.Replica: // needs no wrapper
	}
	p.subListeners[kind].deliver(c)
}

// admitHTTP2 returns a connection that counts against its address until it is closed, or an error if the address has too many.
// HTTP/2 compresses headers, so a few bytes can make the server decode and keep a thousand times as many, before any login.
func (p *port) admitHTTP2(ctx context.Context, c net.Conn) (net.Conn, error) {
	client := clientnet.OfRemote(c.RemoteAddr().String())
	if p.http2.Len(client) >= maxHTTP2Conns {
		return nil, errors.New("the address has too many HTTP/2 connections")
	}
	leave, err := p.http2.Enter(ctx, client)
	return &countedConn{c, leave}, err
}

// countedConn calls leave when it is closed.
type countedConn struct {
	net.Conn
	leave func()
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.leave()
	return c.Conn.Close()
}

// peekedConn is a connection whose first bytes were already read to identify it. Read replays them.
type peekedConn struct {
	net.Conn
	head []byte // bytes still to be replayed
}

// Read implements net.Conn.
func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.head) == 0 {
		n, err := c.Conn.Read(b)
		deadline.CountLines(c.Conn, b[:n])
		return n, err
	}
	n := copy(b, c.head)
	c.head = c.head[n:]
	if len(c.head) == 0 {
		c.head = nil
	}
	return n, nil
}

// CloseWrite forwards a half-close to the underlying connection. net/http uses it, if available, so
// that the peer receives the last response in full before the connection closes.
func (c *peekedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// subListener is the net.Listener through which one server receives its connections from port.
type subListener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once // closes closed
}

// deliver hands c to the server, or closes it if the server has ended.
func (l *subListener) deliver(c net.Conn) {
	select {
	case l.conns <- c:
	case <-l.closed:
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (l *subListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. The port itself stays open for the other servers.
func (l *subListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *subListener) Addr() net.Addr { return l.addr }
