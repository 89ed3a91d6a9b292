package deadline

import (
	"bytes"
	"container/list"
	"net"
	"net/http"
	"sync"

	"mezzo/internal/clientnet"
	"mezzo/internal/recent"
)

// Idle limits the connections of a server that wait for their client, such as idle keep-alive connections. Above the limit it
// closes the oldest one of the client that has the most, which HTTP clients must tolerate at any time. So a client that
// opens connections without end loses only its own. Idle is safe for concurrent use.
type Idle struct {
	mu      sync.Mutex
	counts  *recent.Budget[*client]
	clients map[string]*client // by name; each has a connection
	waiting map[net.Conn]*place
}

// client has the waiting connections from one address.
type client struct {
	name  string
	count recent.Account[*client] // the sum of their weights
	conns list.List               // of net.Conn, the oldest first
}

type place struct {
	client   *client
	element  *list.Element
	received int // bytes since the connection began to wait; 0 unless it is from Watch
}

// bytesPerConn is how many received bytes count as one more connection.
const bytesPerConn = 4 << 10

func (p *place) weight() int { return 1 + p.received/bytesPerConn }

// NewIdle returns an Idle that allows up to limit waiting connections.
func NewIdle(limit int) *Idle {
	return &Idle{counts: recent.New[*client](limit), clients: map[string]*client{}, waiting: map[net.Conn]*place{}}
}

// ConnState counts the idle connections of an HTTP server. Assign it to http.Server.ConnState.
func (i *Idle) ConnState(c net.Conn, s http.ConnState) { i.Set(c, s == http.StateIdle) }

// Handler wraps next so that an HTTP/1 connection from Watch counts as waiting during a request too, unless next calls Busy.
// net/http reports a connection as idle only once the client has sent the whole request and read the answer, which a refused
// client may never do. Until then the server keeps the header in memory, so its size counts too.
func (i *Idle) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c := watchedAt(r.Context().Value(http.LocalAddrContextKey)); c != nil && r.ProtoMajor == 1 {
			i.waitWith(c, headerBytes(r))
		}
		next.ServeHTTP(w, r)
	})
}

// waitWith records that c waits, and that the server has a header of that many bytes in memory.
func (i *Idle) waitWith(c *watchedConn, header int) {
	i.Set(c, true)
	closeAll(i.charge(c, header))
}

// perLine estimates the memory of a header's line besides its text.
const perLine = 100

// CountLines charges the lines in some decrypted bytes that c has received, if c waits in an Idle. A header of short lines
// takes 20 times its size in memory, long before it is complete.
func CountLines(c net.Conn, received []byte) {
	if watched := watchedAt(c.LocalAddr()); watched != nil {
		if i := watched.idle.Load(); i != nil {
			closeAll(i.charge(watched, bytes.Count(received, []byte("\n"))*perLine))
		}
	}
}

// headerBytes estimates the memory of a request's URL and header.
func headerBytes(r *http.Request) int {
	n := len(r.RequestURI) + len(r.Host) + len(r.Trailer)*perLine
	for name, values := range r.Header {
		for _, value := range values {
			n += len(name) + len(value) + perLine
		}
	}
	return n
}

// Weight returns how much r counts against a limit on requests: one, and one more for each 8 KiB of its URL and header.
func Weight(r *http.Request) int64 { return 1 + int64(headerBytes(r))/(8<<10) }

// Listener returns a listener whose connections are from Watch, and wait from the start.
func (i *Idle) Listener(l net.Listener) net.Listener { return listener{l, i} }

type listener struct {
	net.Listener
	idle *Idle
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c = Watch(c, clientnet.OfRemote(c.RemoteAddr().String()))
	l.idle.Set(c, true)
	return c, nil
}

// Set records whether a connection waits.
func (i *Idle) Set(c net.Conn, waits bool) { closeAll(i.track(c, waits)) }

func closeAll(conns []net.Conn) {
	for _, c := range conns {
		_ = c.Close() // the server notices and cleans up
	}
}

// track is Set, but returns the connections to close.
func (i *Idle) track(c net.Conn, waits bool) []net.Conn {
	watched := watchedAt(c.LocalAddr())
	if watched != nil {
		c = watched
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.remove(c)
	if !waits {
		return nil
	}
	var name string
	if watched == nil {
		name = clientnet.OfRemote(c.RemoteAddr().String())
	} else {
		name = watched.client
		watched.idle.Store(i) // before the check, so that a concurrent Close either is seen here or calls Set
		if watched.closed.Load() {
			return nil
		}
	}
	from := i.clients[name]
	if from == nil {
		from = &client{name: name}
		from.count.Key = from
		i.clients[name] = from
	}
	i.waiting[c] = &place{client: from, element: from.conns.PushBack(c)}
	i.counts.Add(&from.count, 1)
	return i.evict()
}

// charge records that c has received n bytes, and returns the connections to close.
func (i *Idle) charge(c net.Conn, n int) []net.Conn {
	i.mu.Lock()
	defer i.mu.Unlock()
	p := i.waiting[c]
	if p == nil {
		return nil
	}
	before := p.weight()
	p.received += n
	i.counts.Add(&p.client.count, p.weight()-before)
	return i.evict()
}

// evict removes connections until the rest are within the limit, and returns them.
func (i *Idle) evict() (removed []net.Conn) {
	for largest := i.counts.NextToEvict(); largest != nil; largest = i.counts.NextToEvict() {
		oldest := largest.Key.conns.Front().Value.(net.Conn)
		i.remove(oldest)
		removed = append(removed, oldest)
	}
	return removed
}

func (i *Idle) remove(c net.Conn) {
	p, ok := i.waiting[c]
	if !ok {
		return
	}
	if watched, ok := c.(*watchedConn); ok {
		watched.idle.CompareAndSwap(i, nil)
	}
	delete(i.waiting, c)
	p.client.conns.Remove(p.element)
	i.counts.Add(&p.client.count, -p.weight())
	if p.client.conns.Len() == 0 {
		delete(i.clients, p.client.name)
	}
}
