// Package relay holds a port of the machine for a task, so that the agent notices if a process already has it,
// and no process takes it later. Most traffic never gets here, because NAT sends it to the task. The relay
// forwards the rest: connections to loopback addresses, and those over IPv6.
//
// NAT could handle 127.0.0.1 with the setting route_localnet. But that lets neighbouring machines reach
// everything that listens on this machine's loopback address.
package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/liveness"
)

// Target is where a port leads.
type Target struct {
	Principal string           // the holder's; its share of the Limit counts
	Backends  []netip.AddrPort // must not be changed
	Priority  int              // the SO_PRIORITY of connections to them and to clients
}

// pauseAfterError keeps a relay from spinning while the agent is out of file descriptors.
const pauseAfterError = 50 * time.Millisecond

// Relay is one bound port. Its methods are safe for concurrent use.
type Relay struct {
	socket  io.Closer
	limit   *Limit
	carrier *Carrier               // may be nil
	target  atomic.Pointer[Target] // never nil
	turn    atomic.Uint32
}

// Listen binds a port on one address, or on all if ip is the zero value. Without a carrier, connections end with this process.
func Listen(ip netip.Addr, port uint16, udp bool, limit *Limit, carrier *Carrier, to Target) (*Relay, error) {
	r := &Relay{limit: limit, carrier: carrier}
	r.SetTarget(to)
	if udp {
		conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: ip.AsSlice(), Port: int(port)})
		if err != nil {
			return nil, err
		}
		r.socket = conn
		r.markClient(conn)
		go r.serveUDP(conn)
		return r, nil
	}
	addr := ":" + strconv.Itoa(int(port))
	if ip.IsValid() {
		addr = netip.AddrPortFrom(ip, port).String()
	}
	l, err := liveness.Listen(context.Background(), addr)
	if err != nil {
		return nil, err
	}
	r.socket = l
	go r.serveTCP(l)
	return r, nil
}

// SetTarget sets where new connections go.
func (r *Relay) SetTarget(to Target) { r.target.Store(&to) }

// Close frees the port. Open TCP connections go on, like those that NAT forwards.
func (r *Relay) Close() error { return r.socket.Close() }

// admit chooses the backend of a new connection or flow, if there is one and the limit allows it. The caller calls
// release at the end.
func (r *Relay) admit() (backend netip.AddrPort, release func(), ok bool) {
	to := r.target.Load()
	if len(to.Backends) == 0 || !r.limit.take(to.Principal) {
		return backend, nil, false
	}
	return to.Backends[r.turn.Add(1)%uint32(len(to.Backends))], func() { r.limit.release(to.Principal) }, true
}

func (r *Relay) serveTCP(l net.Listener) {
	for {
		client, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			time.Sleep(pauseAfterError)
		} else if backend, release, ok := r.admit(); ok {
			go r.forward(client, backend, release)
		} else {
			reset(client)
		}
	}
}

func (r *Relay) forward(client net.Conn, backend netip.AddrPort, release func()) {
	server, err := r.dial("tcp", backend)
	if err != nil {
		reset(client)
		release()
		return
	}
	r.markClient(client.(*net.TCPConn))
	r.carrier.carry(client.(*net.TCPConn), server.(*net.TCPConn), release)
}

// keepAlive ends a connection an hour after one of its ends has vanished. It is slow, because a direct connection would
// survive an outage of any length.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 10 * time.Minute, Interval: time.Minute, Count: 50}

// join copies both directions of a connection until they have ended, and closes the sockets.
func join(client, server *net.TCPConn) {
	_, _ = client.SetKeepAliveConfig(keepAlive), server.SetKeepAliveConfig(keepAlive) // if it fails, so does the copy
	var both sync.WaitGroup
	both.Go(func() { pass(server, client) })
	pass(client, server)
	both.Wait()
	_ = client.Close()
	_ = server.Close()
}

// dial connects to a backend with the target's priority.
func (r *Relay) dial(network string, backend netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{Timeout: liveness.ConnectTimeout, Control: func(_, _ string, c syscall.RawConn) error { return r.setPriority(c) }}
	return d.Dial(network, backend.String())
}

// markClient gives a socket towards clients the target's priority. Otherwise a task's answers would get the bandwidth of the agent's own
// traffic.
func (r *Relay) markClient(c syscall.Conn) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = r.setPriority(raw) // if this fails, so does dial
	}
}

func (r *Relay) setPriority(c syscall.RawConn) (err error) {
	controlErr := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY, r.target.Load().Priority)
	})
	return errors.Join(err, controlErr)
}

// pass copies one direction of a connection, with its end.
func pass(to, from net.Conn) {
	_, err := io.Copy(to, from)
	if half, ok := to.(interface{ CloseWrite() error }); ok && err == nil {
		_ = half.CloseWrite() // if it fails, the other direction fails too
		return
	}
	reset(to)
	reset(from)
}

// reset closes a connection so that the other end sees an error, and not an empty answer.
func reset(c net.Conn) {
	if tcp, ok := c.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(0)
	}
	_ = c.Close()
}
