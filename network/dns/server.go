// Package dns is the name server of an agent's tasks. It answers for the cluster's names, which package
// zone defines, and forwards all other queries to the host's resolvers.
//
// The source address of a query identifies the task, and so its tenant and networks. The cluster network
// drops packets with a forged source. Other clients are refused, so the server is no open resolver.
package dns

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	wire "github.com/miekg/dns"

	"mezzo/internal/lanes"
	"mezzo/network/dns/zone"
	"mezzo/network/view"
)

const (
	// tcpTimeout bounds the wait for a client's next query on a connection, and for it to read a response.
	tcpTimeout = 10 * time.Second
	// errorPause is the wait after a socket has failed, for example because the agent has too many open files.
	errorPause = 100 * time.Millisecond
	// closeGrace bounds the wait of Close for queries and connections.
	closeGrace = time.Second
)

// Deps are what a Server needs besides its sockets.
type Deps struct {
	Log *slog.Logger
	// Client returns the local task with this address. ok is false if there is no such task.
	// Several goroutines call it, once for each query, so it must not block.
	Client func(addr netip.Addr) (c zone.Client, ok bool)
	// ResolvConf is the file that lists the host's resolvers; empty: /etc/resolv.conf.
	ResolvConf string
}

// Server serves DNS on two sockets. Its methods are safe for concurrent use.
type Server struct {
	deps      Deps           // as given to New
	udp       net.PacketConn // another process may read it too
	tcp       net.Listener   // likewise
	forwarder *forwarder     // asks the host's resolvers
	limits    limits         // what tasks and accounts use
	turn      atomic.Uint32  // counts responses; it rotates the order of their records
	backlog   backlog        // the queries over UDP that wait
	lookups   *lanes.Lanes   // by client.lane; guards that account's parts of zone

	mu   sync.Mutex // guards zone, but no lookup holds it
	zone zone.Zone  // the names

	stop    context.CancelFunc // aborts the queries
	running sync.WaitGroup     // all goroutines
}

// New returns a Server without names, which will take over the two sockets. Call Apply first, and
// then Serve: queries wait in the sockets meanwhile, instead of getting a wrong "no such name".
func New(udp net.PacketConn, tcp net.Listener, d Deps) *Server {
	f := &forwarder{path: cmp.Or(d.ResolvConf, "/etc/resolv.conf"), port: 53, log: d.Log}
	f.warnings.Interval = time.Minute
	enlarge(udp)
	return &Server{deps: d, udp: udp, tcp: tcp, forwarder: f, lookups: lanes.New(1), stop: func() {}}
}

// Serve starts answering, and returns at once. Call it only once, and not at the same time as Close.
func (s *Server) Serve() {
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.running.Go(func() { s.serveUDP(ctx) })
	s.running.Go(func() { s.serveTCP(ctx) })
}

// Close takes no further queries, and closes the sockets once no query is being handled. Another process may serve
// on the same sockets, so it gives the queries that it has taken a second to finish.
func (s *Server) Close() error {
	err := errors.Join(s.udp.SetReadDeadline(time.Now()), s.tcp.Close())
	abort := sync.OnceValue(func() error {
		defer s.stop() // afterwards, so that no client gets an error instead of asking again
		return s.udp.Close()
	})
	defer time.AfterFunc(closeGrace, func() { _ = abort() }).Stop()
	s.running.Wait()
	return errors.Join(err, abort())
}

// Apply makes a change of the view visible. It needs every Change, in order.
func (s *Server) Apply(c view.Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.zone.Apply(c)
}

// SetMasters sets the addresses behind leader.mesos and master.mesos. leader is the zero value if it is unknown.
func (s *Server) SetMasters(leader netip.AddrPort, all []netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.zone.SetMasters(leader, all)
}

// client is the task that sent a query.
type client struct {
	zone.Client
	addr netip.Addr
}

// lane returns the name under which c's queries wait for each other: its account, or in an open cluster its tenant.
func (c client) lane() string { return zone.Account(c.Tenant) }

// identify returns the task that has the source address of a packet or connection.
func (s *Server) identify(from net.Addr) (c client, ok bool) {
	source, ok := from.(interface{ AddrPort() netip.AddrPort })
	if !ok {
		return c, false
	}
	c.addr = source.AddrPort().Addr().Unmap()
	c.Client, ok = s.deps.Client(c.addr)
	return c, ok
}

// serveUDP only reads, because all tenants lose packets once the socket is full. Each account has a goroutine that answers
// its queries. A packet beyond a client's limits is dropped before it is parsed; the client's resolver sends it again.
func (s *Server) serveUDP(ctx context.Context) {
	packet := make([]byte, wire.DefaultMsgSize)
	for {
		n, from, err := s.udp.ReadFrom(packet)
		if err != nil {
			if !s.pause(ctx, err) {
				return
			}
			continue
		}
		c, known := s.identify(from)
		if known && !s.limits.allowQuery(c) {
			continue
		}
		if lane := c.lane(); s.backlog.push(lane, datagram{c, known, from, bytes.Clone(packet[:n])}) {
			s.running.Go(func() {
				for d, ok := s.backlog.pop(lane); ok; d, ok = s.backlog.pop(lane) {
					s.serveDatagram(ctx, d)
				}
			})
		}
	}
}

// serveDatagram answers a name of the cluster itself, and starts a goroutine only to forward a query.
func (s *Server) serveDatagram(ctx context.Context, d datagram) {
	q, response := s.handle(ctx, d.client, d.known, d.packet, udpSize)
	if q == nil {
		return
	}
	send := func(response []byte) {
		_, _ = s.udp.WriteTo(response, d.from) // the task may have ended
	}
	if response != nil {
		send(response)
	} else if leave, ok := s.limits.enter(forwards, d.client); ok {
		s.running.Go(func() {
			defer leave()
			send(encode(q, s.forward(ctx, q), udpSize(q)))
		})
	}
}

// handle is like respond, but waits for the turn of the client's account, charges it, and encodes the response.
func (s *Server) handle(ctx context.Context, c client, known bool, packet []byte, size func(*wire.Msg) int) (q *wire.Msg, encoded []byte) {
	leave, err := s.lookups.Enter(ctx, c.lane())
	if err != nil {
		return nil, nil
	}
	defer leave()
	if !s.limits.hasTime(c) {
		return nil, nil
	}
	s.limits.charge(c, func() {
		var response *wire.Msg
		if q, response = s.respond(c, known, packet, size); response != nil {
			encoded = encode(q, response, size(q))
		}
	})
	return q, encoded
}

// serveTCP accepts connections. It closes those of unknown clients, and those beyond a client's limit.
func (s *Server) serveTCP(ctx context.Context) {
	for {
		conn, err := s.tcp.Accept()
		if err != nil {
			if !s.pause(ctx, err) {
				return
			}
			continue
		}
		var leave func()
		c, ok := s.identify(conn.RemoteAddr())
		if ok {
			leave, ok = s.limits.enter(connections, c)
		}
		if !ok {
			conn.Close()
			continue
		}
		s.running.Go(func() {
			defer leave()
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			for s.serveQuery(ctx, &wire.Conn{Conn: conn}) {
			}
		})
	}
}

// serveQuery handles the next query of a connection, and reports whether another may follow.
func (s *Server) serveQuery(ctx context.Context, conn *wire.Conn) bool {
	if conn.SetReadDeadline(time.Now().Add(tcpTimeout)) != nil {
		return false
	}
	packet, err := conn.ReadMsgHeader(nil)
	c, known := s.identify(conn.RemoteAddr()) // again, because the task may have ended
	if err != nil || !known || !s.limits.allowQuery(c) {
		return false
	}
	q, response := s.handle(ctx, c, known, packet, func(*wire.Msg) int { return wire.MaxMsgSize })
	if q == nil {
		return false
	}
	if response == nil {
		response = encode(q, s.forward(ctx, q), wire.MaxMsgSize)
	}
	if conn.SetWriteDeadline(time.Now().Add(tcpTimeout)) != nil {
		return false
	}
	_, err = conn.Write(response)
	return err == nil
}

// pause waits after the error of a socket, and reports whether to use the socket again.
func (s *Server) pause(ctx context.Context, err error) bool {
	if errors.Is(err, net.ErrClosed) || errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	s.deps.Log.Warn("can't receive DNS queries; retrying", "err", err)
	select {
	case <-ctx.Done():
		return false
	case <-time.After(errorPause):
		return true
	}
}
