package testenv

import (
	"net"
	"sync"
	"testing"
)

// Proxy forwards TCP connections on loopback, and can fall silent. A silent connection stays open and
// passes nothing on, not even that one end has closed it. The kernel still acknowledges data, as it
// does for a frozen process, so TCP's own timeouts don't fire.
type Proxy struct {
	listener net.Listener
	target   string

	mu       sync.Mutex
	changed  *sync.Cond // signals a change of the following fields
	accepted int        // connections so far; they are numbered from 1
	lost     int        // connections up to this number are silent forever
	frozen   bool       // all connections are silent for now
	closed   bool       // the test has ended
	conns    []net.Conn // both ends of all connections
}

// NewProxy starts a proxy to target, "host:port". It stops when the test ends.
func NewProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	p := &Proxy{listener: Listen(t), target: target}
	p.changed = sync.NewCond(&p.mu)
	go p.accept()
	t.Cleanup(p.Close)
	return p
}

// Addr returns the address to connect to.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Accepted returns the number of connections so far.
func (p *Proxy) Accepted() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.accepted
}

// BlackHole silences the open connections forever, like a firewall that lost its table. New ones work.
func (p *Proxy) BlackHole() { p.change(func() { p.lost = p.accepted }) }

// Freeze silences open and new connections until Thaw, like a server that got SIGSTOP.
func (p *Proxy) Freeze() { p.change(func() { p.frozen = true }) }

// Thaw ends Freeze, and delivers what was sent meanwhile.
func (p *Proxy) Thaw() { p.change(func() { p.frozen = false }) }

// Close closes the port and all connections.
func (p *Proxy) Close() {
	_ = p.listener.Close()
	p.change(func() {
		p.closed = true
		for _, c := range p.conns {
			_ = c.Close()
		}
	})
}

func (p *Proxy) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.changed.Broadcast()
}

func (p *Proxy) accept() {
	for n := 1; ; n++ {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.change(func() {
			p.accepted = n
			p.conns = append(p.conns, client)
		})
		go p.serve(n, client)
	}
}

// serve connects connection n to the target.
func (p *Proxy) serve(n int, client net.Conn) {
	defer client.Close()
	if !p.await(n) {
		return
	}
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		return
	}
	p.change(func() { p.conns = append(p.conns, server) })
	go p.forward(n, server, client)
	p.forward(n, client, server)
}

// forward copies one direction of connection n.
func (p *Proxy) forward(n int, to, from net.Conn) {
	defer to.Close()
	buf := make([]byte, 32<<10)
	for {
		size, readErr := from.Read(buf)
		if !p.await(n) {
			return
		}
		if _, err := to.Write(buf[:size]); err != nil || readErr != nil {
			return
		}
	}
}

// await blocks while connection n is silent. It returns false once the proxy is closed.
func (p *Proxy) await(n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.closed && (p.frozen || n <= p.lost) {
		p.changed.Wait()
	}
	return !p.closed
}
