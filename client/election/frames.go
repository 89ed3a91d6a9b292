package election

import (
	"encoding/binary"
	"fmt"
	"net"
	"time"

	"mezzo/api/errs"
)

// Limits of the length of a message from a server, in bytes. The greeting is the first message on a
// connection, and a frame is any later one.
//
// Source: ZooKeeper's jute, ConnectResponse and ReplyHeader.
const (
	minGreeting, maxGreeting = 36, 128
	minFrame, maxFrame       = 16, 8 << 20
)

// frameConn wraps a connection to a ZooKeeper server and inspects the bytes that go-zookeeper reads
// from it. It validates each length prefix, which the library would trust, and extracts the granted
// session timeout, which the library does not report. The server sends a greeting (ConnectResponse)
// and then replies. Sizes are in bytes:
//
//	greeting:  length 4 | version 4 | timeout 4, ms | session 8 | …
//	then:      length 4 | reply header 16 | …
//
// Concurrency: only one goroutine may call Read.
type frameConn struct {
	net.Conn
	onGranted     func(time.Duration) // called with the session timeout
	greetingTimer *time.Timer         // closes the connection if there is no greeting in time

	lengthPrefix []byte // the bytes of the next length prefix read so far
	remaining    int    // bytes of the current message that were not read yet
	greeting     []byte // the first 8 bytes of the greeting (version and timeout), as far as read
	greeted      bool   // the greeting is complete
}

func newFrameConn(c net.Conn, greetingTimeout time.Duration, onGranted func(time.Duration)) *frameConn {
	return &frameConn{Conn: c, onGranted: onGranted, greetingTimer: time.AfterFunc(greetingTimeout, func() { _ = c.Close() })}
}

// Close closes the connection.
func (f *frameConn) Close() error {
	f.greetingTimer.Stop()
	return f.Conn.Close()
}

// Read implements net.Conn. It never reads past the end of the current length prefix or message.
func (f *frameConn) Read(p []byte) (int, error) {
	if f.remaining > 0 {
		n, err := f.Conn.Read(p[:min(len(p), f.remaining)])
		f.remaining -= n
		f.parseGreeting(p[:n])
		return n, err
	}
	// Between messages, collect the next length prefix and validate it once it is complete.
	n, err := f.Conn.Read(p[:min(len(p), 4-len(f.lengthPrefix))])
	f.lengthPrefix = append(f.lengthPrefix, p[:n]...)
	if len(f.lengthPrefix) < 4 {
		return n, err
	}
	size := int(binary.BigEndian.Uint32(f.lengthPrefix))
	low := minFrame
	high := maxFrame
	if !f.greeted {
		low, high = minGreeting, maxGreeting
	}
	if size < low || size > high {
		return 0, fmt.Errorf("the program at this address is not ZooKeeper: it sent a message of %d bytes: %w",
			size, errs.Corrupt)
	}
	f.lengthPrefix, f.remaining = f.lengthPrefix[:0], size
	return n, err
}

// parseGreeting consumes p, the next chunk of the greeting, and reports the session timeout once the
// greeting is complete. After that it does nothing.
func (f *frameConn) parseGreeting(p []byte) {
	if f.greeted {
		return
	}
	f.greeting = append(f.greeting, p[:min(len(p), 8-len(f.greeting))]...)
	if f.remaining > 0 {
		return
	}
	f.greeted = true
	f.greetingTimer.Stop()
	if ms := int32(binary.BigEndian.Uint32(f.greeting[4:])); ms > 0 { // the server sends 0 if the session has expired
		f.onGranted(time.Duration(ms) * time.Millisecond)
	}
}

// hostProvider is a zk.HostProvider that tries the servers round-robin. It returns unresolved host
// names, so that each dial looks them up again: their addresses may change while an agent runs.
type hostProvider struct {
	servers []string
	next    int // counts the calls of Next
	failed  int // attempts since the last success; each counts as failed until Connected is called
}

// Init implements zk.HostProvider. The servers are shuffled already.
func (h *hostProvider) Init(servers []string) error { h.servers = servers; return nil }

// Len returns the number of servers.
func (h *hostProvider) Len() int { return len(h.servers) }

// Next returns the server to connect to, and whether a full round of attempts has just failed.
func (h *hostProvider) Next() (server string, allFailed bool) {
	server = h.servers[h.next%len(h.servers)]
	allFailed = h.failed > 0 && h.failed%len(h.servers) == 0
	h.next++
	h.failed++
	return server, allFailed
}

// Connected records that the server has answered.
func (h *hostProvider) Connected() { h.failed = 0 }
