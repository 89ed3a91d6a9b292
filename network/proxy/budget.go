package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/internal/clientnet"
)

// Estimates of the memory that things take, in bytes.
const (
	connectionCost = 64 << 10 // the buffers of TLS and HTTP, and the goroutines
	requestCost    = 96 << 10 // the buffers for copying, and the connection to the backend
	fieldCost      = 256      // one header field in all maps that hold it, besides its text
	// trailersCost is for the most trailer fields that an HTTP/2 request can have. Each counts at least 32 bytes against the limit.
	trailersCost = maxHeaderBytes / 32 * fieldCost
	// unparsedFactor applies to the bytes that a visitor sends between requests. They may be a header with thousands of tiny fields.
	unparsedFactor = 16
)

const (
	// An address that holds less than 1/addressShares of the budget never loses a connection because of its size.
	addressShares = 64
	// Connections without a site count this many times, so a flood of them takes at most a fifth of the budget from a busy team.
	namelessWeight = 4
)

// budget bounds the memory of all connections. It refuses nothing, because the site of a new connection is not known yet. Instead it
// closes connections of whoever holds the most. It is safe for concurrent use.
type budget struct {
	limit    int64        // bytes
	held     atomic.Int64 // the sum of the costs of conns
	trimming sync.Mutex   // is held during trim

	mu    sync.Mutex
	conns map[*conn]bool // the open ones
}

func (b *budget) add(bytes int64) {
	if b.held.Add(bytes) > b.limit && bytes > 0 {
		b.trim(b.limit - b.limit/32) // a trim reads all connections, so it frees enough for many new ones
	}
}

func (b *budget) all() []*conn {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.conns))
}

// trim closes connections until the rest holds at most target bytes. It does nothing while another trim runs.
func (b *budget) trim(target int64) {
	if !b.trimming.TryLock() {
		return
	}
	defer b.trimming.Unlock()
	for _, c := range b.ranked() {
		if b.held.Load() <= target {
			return
		}
		c.abort()
	}
}

// ranked returns all connections in the order in which they are to be closed. The team that holds the most comes first, within a
// team the largest site, and within a site any address that holds very much. Otherwise, connections without a request come before
// those with one, and older ones before newer ones.
//
// It lines up the connections, the most deserving first. A connection's rank is what its group holds up to that connection, so
// sorting by rank interleaves the groups fairly, and keeps the order within each. That is repeated for addresses, sites and teams.
func (b *budget) ranked() (conns []*conn) {
	type entry struct {
		conn *conn
		usage
		site *site
		rank int64
	}
	var line []*entry
	for _, c := range b.all() {
		line = append(line, &entry{conn: c, usage: c.current(), site: c.site.Load()})
	}
	slices.SortFunc(line, func(x, y *entry) int {
		return cmp.Or(cmp.Compare(min(y.requests, 1), min(x.requests, 1)), y.since.Compare(x.since))
	})
	type group struct {
		site *site
		name string
	}
	interleave := func(of func(*entry) (g group, unit int64)) {
		held := map[group]int64{}
		for _, e := range line {
			g, unit := of(e)
			held[g] += e.cost
			e.rank = held[g] / unit
		}
		slices.SortStableFunc(line, func(x, y *entry) int { return cmp.Compare(x.rank, y.rank) })
	}
	interleave(func(e *entry) (group, int64) { return group{e.site, e.conn.client}, b.limit / addressShares })
	interleave(func(e *entry) (group, int64) { return group{site: e.site}, 1 })
	interleave(func(e *entry) (group, int64) {
		if e.site == nil {
			return group{}, 1
		}
		return group{name: "team " + e.site.principal}, namelessWeight
	})
	for _, e := range slices.Backward(line) {
		conns = append(conns, e.conn)
	}
	return conns
}

// listener charges the connections of a TCP listener to a budget.
type listener struct {
	net.Listener
	budget *budget
}

// Accept implements net.Listener. It returns a *conn.
func (l listener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{tcp: accepted.(*net.TCPConn), budget: l.budget, usage: usage{since: time.Now()}}
	c.peer = accepted.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	c.client = clientnet.Of(c.peer)
	c.closed, c.cancel = context.WithCancel(context.Background())
	l.budget.mu.Lock()
	l.budget.conns[c] = true
	l.budget.mu.Unlock()
	c.update(func() { c.cost = connectionCost })
	return c, nil
}

// tcp is a *net.TCPConn without the methods that would bypass conn.Read.
type tcp interface {
	net.Conn
	CloseWrite() error
	SetLinger(seconds int) error
}

// conn is a visitor's connection, below TLS.
type conn struct {
	tcp
	budget *budget              // is charged for the connection
	peer   netip.Addr           // the other end
	client string               // the address as limits count it
	site   atomic.Pointer[site] // nil until the TLS handshake names one, and always on port 80
	closed context.Context      // ends with Close, and so ends the connection's requests
	cancel context.CancelFunc   // ends closed
	// answered is the charge of the HTTP/1 request whose response package http is completing. Only the connection's goroutine uses it.
	answered *charge

	mu sync.Mutex // guards the rest, and the charges of the requests
	usage
	unparsed int64   // the part of cost for the bytes that have arrived since the last request
	expected []int64 // the parts of cost for the HTTP/2 requests that have not reached the handler
}

// connOf returns the conn below a connection of package http.
func connOf(c net.Conn) *conn {
	if f, ok := c.(*frames); ok {
		return f.visitor
	}
	if encrypted, ok := c.(*tls.Conn); ok {
		c = encrypted.NetConn()
	}
	return c.(*conn)
}

// usage is what the budget needs to know of a connection.
type usage struct {
	cost     int64     // bytes, including those of its requests
	requests int       // how many are running
	since    time.Time // when it was opened, or a request last began or ended
}

func (c *conn) current() usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.usage
}

// update calls change under the lock, and passes the change of the cost on to the budget. It does nothing after Close.
func (c *conn) update(change func()) {
	c.mu.Lock()
	before := c.cost
	if c.closed.Err() == nil {
		change()
	}
	grown := c.cost - before
	c.mu.Unlock()
	if grown != 0 {
		c.budget.add(grown)
	}
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.tcp.Read(p)
	c.update(func() {
		if c.requests == 0 {
			more := min(int64(n)*unparsedFactor, maxHeaderBytes*unparsedFactor-c.unparsed)
			c.unparsed += more
			c.cost += more
		}
	})
	return n, err
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.update(func() {
		c.cost = 0
		c.cancel()
	})
	c.budget.mu.Lock()
	delete(c.budget.conns, c)
	c.budget.mu.Unlock()
	return c.tcp.Close()
}

// abort resets the connection, so that the kernel frees its buffers at once.
func (c *conn) abort() {
	_ = c.SetLinger(0) // it may be closed already
	_ = c.Close()
}

// charge is the cost of one request.
type charge struct {
	conn  *conn
	bytes int64 // 0 after end; conn.mu guards it
}

// expect charges an HTTP/2 request until begin takes over. One that never reaches the handler stays charged until Close.
func (c *conn) expect(bytes int64) {
	c.update(func() {
		c.expected = append(c.expected, bytes)
		c.cost += bytes
	})
}

// begin charges a request with a positive cost. The caller must call end or endAfterResponse on the result.
func (c *conn) begin(bytes int64) *charge {
	c.update(func() {
		// The handler does not know its stream. It refunds the smallest charge, so that a small request can't hide a large one.
		if len(c.expected) > 0 {
			i := slices.Index(c.expected, slices.Min(c.expected))
			c.cost -= c.expected[i]
			c.expected = slices.Delete(c.expected, i, i+1)
		}
		c.cost += bytes - c.unparsed
		c.unparsed = 0
		c.requests++
		c.since = time.Now()
	})
	return &charge{c, bytes}
}

// grow adds to the cost, unless the request has ended.
func (r *charge) grow(bytes int64) {
	r.conn.update(func() {
		if r.bytes > 0 {
			r.bytes += bytes
			r.conn.cost += bytes
		}
	})
}

// endAfterResponse ends the charge when package http has released the request. That can be long after the handler has returned:
// the visitor may neither take the rest of the response, nor send the rest of its body.
func (r *charge) endAfterResponse(w http.ResponseWriter, request *http.Request) {
	if request.ProtoMajor == 1 {
		r.conn.answered = r
		return
	}
	closed := w.(http.CloseNotifier).CloseNotify() //nolint:staticcheck // the request's context ends before its stream
	go func() {
		<-closed
		r.end()
	}()
}

// refundAnswered implements http.Server.ConnState for HTTP/1.
func refundAnswered(accepted net.Conn, state http.ConnState) {
	if c := connOf(accepted); state == http.StateIdle && c.answered != nil {
		c.answered.end()
		c.answered = nil
	}
}

func (r *charge) end() {
	r.conn.update(func() {
		r.conn.cost -= r.bytes
		r.bytes = 0
		r.conn.requests--
		r.conn.since = time.Now()
	})
}
