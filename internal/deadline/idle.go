package deadline

import (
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
	waiting map[net.Conn]place
}

// client has the waiting connections from one address.
type client struct {
	name  string
	count recent.Account[*client]
	conns list.List // of net.Conn, the oldest first
}

type place struct {
	client  *client
	element *list.Element
}

// NewIdle returns an Idle that allows up to limit waiting connections.
func NewIdle(limit int) *Idle {
	return &Idle{counts: recent.New[*client](limit), clients: map[string]*client{}, waiting: map[net.Conn]place{}}
}

// ConnState counts the idle connections of an HTTP server. Assign it to http.Server.ConnState.
func (i *Idle) ConnState(c net.Conn, s http.ConnState) { i.Set(c, s == http.StateIdle) }

// Set records whether a connection waits.
func (i *Idle) Set(c net.Conn, waits bool) {
	if oldest := i.track(c, waits); oldest != nil {
		_ = oldest.Close() // the server notices and cleans up
	}
}

// track is Set, but returns the connection to close, or nil.
func (i *Idle) track(c net.Conn, waits bool) net.Conn {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.remove(c)
	if !waits {
		return nil
	}
	name := clientnet.OfRemote(c.RemoteAddr().String())
	from := i.clients[name]
	if from == nil {
		from = &client{name: name}
		from.count.Key = from
		i.clients[name] = from
	}
	i.waiting[c] = place{from, from.conns.PushBack(c)}
	i.counts.Add(&from.count, 1)
	largest := i.counts.NextToEvict()
	if largest == nil {
		return nil
	}
	oldest := largest.Key.conns.Front().Value.(net.Conn)
	i.remove(oldest)
	return oldest
}

func (i *Idle) remove(c net.Conn) {
	p, ok := i.waiting[c]
	if !ok {
		return
	}
	delete(i.waiting, c)
	p.client.conns.Remove(p.element)
	i.counts.Add(&p.client.count, -1)
	if p.client.conns.Len() == 0 {
		delete(i.clients, p.client.name)
	}
}
