package proxy

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/network/proxy/trust"
)

// Rough charges, in bytes. They only rank the holders. One that is too high hurts mostly the visitor who causes it, but one that is
// far too low lets a visitor have others evicted.
const (
	connectionCost = 64 << 10 // the buffers of TLS and HTTP, and the goroutines
	requestCost    = 96 << 10 // the buffers for copying, and the connection to the backend
	fieldCost      = 256      // one header field in all maps that hold it, besides its text
	// unparsedFactor applies to the bytes that a visitor sends between requests. They may be a header with thousands of tiny fields.
	unparsedFactor = 16
)

// listener adds the connections of a TCP listener to a server's budget.
type listener struct {
	net.Listener
	server      *server
	isEncrypted bool
}

// Accept implements net.Listener. It returns a *conn.
func (l listener) Accept() (net.Conn, error) {
	for b := l.server.budget.brake.Load(); b != nil && b.maxBytes == 0; b = l.server.budget.brake.Load() {
		<-b.changed
	}
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{tcp: accepted.(*net.TCPConn), budget: l.server.budget, isEncrypted: l.isEncrypted, since: time.Now()}
	c.peer = accepted.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	c.form = l.server.trusted.Load().FormOf(c.peer)
	c.awaitsHeader = c.form == trust.ProxyProtocol
	c.closed, c.cancel = context.WithCancel(context.Background())
	c.budget.add(c)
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
	budget      *budget              // counts the connection and its requests
	isEncrypted bool                 // it is to port 443
	form        trust.Form           // of the machine at the other end
	site        atomic.Pointer[site] // the one that the TLS handshake has named; may be nil
	closed      context.Context      // ends with Close, and so ends the connection's requests
	cancel      context.CancelFunc   // ends closed
	// answered is the charge of the HTTP/1 request whose response package http is completing. Only the connection's goroutine uses it.
	answered *charge

	// The first Read sets these, so they no longer change when a handler runs.
	awaitsHeader bool   // of the PROXY protocol
	early        []byte // what was read together with that header
	endedTLS     bool   // that header says that the load balancer has ended the visitor's TLS

	mu       sync.Mutex // guards the rest
	peer     netip.Addr // the other end, or the address in its PROXY header; only the first Read changes it
	requests []*charge  // the running ones
	since    time.Time  // when it was opened, or last became busy or idle
	unparsed int64      // the charge for the bytes that have arrived since the last request
	unseen   unseen     // for HTTP/2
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

// Read implements net.Conn.
func (c *conn) Read(p []byte) (n int, err error) {
	if c.awaitsHeader { // not in Accept, where one slow connection would delay all others
		if err := c.readProxyHeader(); err != nil {
			return 0, err
		}
	}
	if len(c.early) > 0 {
		n = copy(p, c.early)
		c.early = c.early[n:]
	} else {
		n, err = c.tcp.Read(p)
	}
	if n > 0 {
		if err := c.awaitBrake(); err != nil {
			return 0, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.requests) == 0 {
		c.unparsed = min(c.unparsed+int64(n)*unparsedFactor, maxHeaderBytes*unparsedFactor)
	}
	return n, err
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.mu.Lock()
	if c.closed.Err() == nil {
		c.cancel()
		c.budget.files.Add(-1 - int64(len(c.requests)))
		c.requests = nil
	}
	c.mu.Unlock()
	c.budget.remove(c)
	return c.tcp.Close()
}

// abort resets the connection, so that the kernel frees its buffers at once.
func (c *conn) abort() {
	_ = c.SetLinger(0) // it may be closed already
	_ = c.Close()
}

// evict is abort for the budget.
func (c *conn) evict() {
	c.mu.Lock()
	for _, r := range c.requests {
		r.wasEvicted.Store(true)
	}
	c.mu.Unlock()
	c.abort()
}

// holders describes the connection for the budget. A trusted proxy may send the requests of many visitors and sites over one
// connection. Each of those requests is a holder of its own, which pays a part of the connection's charge.
func (c *conn) holders() (all []*holder) {
	c.mu.Lock()
	defer c.mu.Unlock()
	whole := &holder{
		site: c.site.Load(), visitor: c.peer, bytes: connectionCost + c.unparsed + c.unseen.bytes(), files: 1,
		isBusy: len(c.requests) > 0, since: c.since, close: c.evict,
	}
	for _, r := range c.requests {
		if r.stream != nil {
			all = append(all, &holder{
				site: r.site, visitor: r.visitor, bytes: r.bytes.Load(), files: 1, isBusy: true, since: r.began, close: r.evict,
			})
			continue
		}
		whole.visitor = r.visitor
		whole.bytes += r.bytes.Load()
		whole.files++
		if r.site != nil {
			whole.site = r.site
		}
	}
	if len(all) == 0 {
		return []*holder{whole}
	}
	for _, h := range all {
		h.bytes += whole.bytes / int64(len(all))
	}
	return all
}

// charge is the cost of one request.
type charge struct {
	conn       *conn
	site       *site // nil unless the request may reach one
	visitor    netip.Addr
	began      time.Time
	bytes      atomic.Int64
	wasEvicted atomic.Bool
	stream     *stream // nil unless the request shares its HTTP/2 connection with other visitors
}

// stream lets the budget reset one HTTP/2 stream.
type stream struct {
	mu sync.Mutex
	w  http.ResponseWriter // nil once the handler has returned, after which package http forbids its use
}

// begin charges the request of an exchange. The caller must call endAfterResponse on the result.
func (c *conn) begin(x *exchange, isShared bool) *charge {
	r := &charge{conn: c, site: x.site, visitor: x.visitor, began: time.Now()}
	if isShared && x.in.ProtoMajor > 1 {
		r.stream = &stream{w: x.w}
	}
	bytes := requestCost + 2*len(x.in.RequestURI) + fieldCost*len(x.in.Trailer)
	for name, values := range x.in.Header {
		for _, value := range values {
			bytes += fieldCost + len(name) + len(value)
		}
	}
	r.bytes.Store(int64(bytes))
	c.mu.Lock()
	if len(c.requests) == 0 {
		c.since = r.began
	}
	if c.closed.Err() == nil {
		c.requests = append(c.requests, r)
		c.budget.files.Add(1)
	}
	c.unparsed, c.unseen.headers = 0, max(c.unseen.headers-1, 0)
	c.mu.Unlock()
	c.budget.checkFiles()
	return r
}

func (r *charge) grow(bytes int64) { r.bytes.Add(bytes) }

// evict resets the request's stream, which also ends its context.
func (r *charge) evict() {
	r.wasEvicted.Store(true)
	r.end()
	go func() { // package http may make it wait, and the budget must not
		r.stream.mu.Lock()
		defer r.stream.mu.Unlock()
		if r.stream.w != nil {
			_ = http.NewResponseController(r.stream.w).SetWriteDeadline(time.Unix(1, 0)) // it can't fail for HTTP/2
		}
	}()
}

// endAfterResponse ends the charge when package http has released the request. That can be long after the handler has returned:
// the visitor may neither take the rest of the response, nor send the rest of its body.
func (r *charge) endAfterResponse(w http.ResponseWriter, request *http.Request) {
	if request.ProtoMajor == 1 {
		r.conn.answered = r
		return
	}
	if r.stream != nil {
		r.stream.mu.Lock()
		r.stream.w = nil
		r.stream.mu.Unlock()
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

// end may be called more than once.
func (r *charge) end() {
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.requests, r); i >= 0 {
		c.requests = slices.Delete(c.requests, i, i+1)
		c.budget.files.Add(-1)
	}
	if len(c.requests) == 0 {
		c.since, c.unseen.data = time.Now(), 0
	}
}
