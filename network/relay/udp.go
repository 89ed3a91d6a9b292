package relay

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// flowTimeout ends a UDP flow without packets. The kernel's NAT waits as long.
	flowTimeout = 2 * time.Minute
	// maxFlows bounds the flows of one port, each of which has a socket. The oldest makes room for a new one,
	// because many clients use a new source port for each request.
	maxFlows    = 128
	maxDatagram = 1 << 16
)

// flow leads from one client to one backend.
type flow struct {
	conn    *net.UDPConn
	backend netip.AddrPort
	used    time.Time // when the client last sent
}

// flows are those of one port, by client.
type flows struct {
	mu  sync.Mutex
	all map[netip.AddrPort]*flow
}

// buffers has room for one datagram each. Ports and flows are idle most of the time, so they share them.
var buffers = sync.Pool{New: func() any { return new([maxDatagram]byte) }}

// receive waits for a datagram without a buffer, and passes it to handle, which must not keep it. Only one goroutine may
// read from conn.
func receive(conn *net.UDPConn, handle func(datagram []byte, from netip.AddrPort)) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var peekErr error
	err = raw.Read(func(fd uintptr) bool {
		_, _, peekErr = unix.Recvfrom(int(fd), nil, unix.MSG_PEEK|unix.MSG_DONTWAIT)
		return !errors.Is(peekErr, unix.EAGAIN)
	})
	if err = cmp.Or(err, peekErr); err != nil {
		return err
	}
	buffer := buffers.Get().(*[maxDatagram]byte)
	defer buffers.Put(buffer)
	n, from, err := conn.ReadFromUDPAddrPort(buffer[:])
	if err == nil {
		handle(buffer[:n], from)
	}
	return err
}

func (r *Relay) serveUDP(port *net.UDPConn) {
	table := &flows{all: map[netip.AddrPort]*flow{}}
	for {
		err := receive(port, func(datagram []byte, client netip.AddrPort) {
			if f := r.flow(table, port, client); f != nil {
				_ = f.conn.SetReadDeadline(time.Now().Add(flowTimeout))
				_, _ = f.conn.Write(datagram) // datagrams may get lost
			}
		})
		if errors.Is(err, net.ErrClosed) {
			break
		}
		if err != nil {
			time.Sleep(pauseAfterError)
		}
	}
	table.mu.Lock()
	defer table.mu.Unlock()
	for client := range table.all {
		table.end(client)
	}
}

// flow returns the client's flow, which it starts if there is none or its backend was removed. It returns nil if it can't.
func (r *Relay) flow(table *flows, port *net.UDPConn, client netip.AddrPort) *flow {
	table.mu.Lock()
	defer table.mu.Unlock()
	if f := table.all[client]; f != nil && slices.Contains(r.target.Load().Backends, f.backend) {
		f.used = time.Now()
		return f
	}
	table.end(client)
	if len(table.all) >= maxFlows {
		table.end(table.oldest())
	}
	backend, release, ok := r.admit()
	if !ok {
		return nil
	}
	conn, err := r.dial("udp", backend)
	if err != nil {
		release()
		return nil
	}
	f := &flow{conn: conn.(*net.UDPConn), backend: backend, used: time.Now()}
	table.all[client] = f
	go func() {
		defer release()
		table.answer(port, client, f)
	}()
	return f
}

// answer passes the backend's datagrams to the client until the flow ends.
func (t *flows) answer(port *net.UDPConn, client netip.AddrPort, f *flow) {
	forward := func(datagram []byte, _ netip.AddrPort) {
		_ = f.conn.SetReadDeadline(time.Now().Add(flowTimeout))
		_, _ = port.WriteToUDPAddrPort(datagram, client)
	}
	var err error
	for err == nil {
		err = receive(f.conn, forward)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all[client] == f {
		t.end(client)
	}
}

func (t *flows) end(client netip.AddrPort) {
	if f := t.all[client]; f != nil {
		_ = f.conn.Close()
		delete(t.all, client)
	}
}

func (t *flows) oldest() (client netip.AddrPort) {
	for c, f := range t.all {
		if !client.IsValid() || f.used.Before(t.all[client].used) {
			client = c
		}
	}
	return client
}
