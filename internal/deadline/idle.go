package deadline

import (
	"container/list"
	"net"
	"net/http"
	"sync"
)

// Idle limits the number of idle keep-alive connections of an HTTP server. Above the limit it closes
// the connection that has been idle longest, which HTTP clients must tolerate at any time. To use
// it, assign its ConnState method to http.Server.ConnState.
type Idle struct {
	limit int

	mu       sync.Mutex
	conns    *list.List                 // the idle net.Conns, longest idle first
	elements map[net.Conn]*list.Element // each idle connection's element in conns
}

// NewIdle returns an Idle that allows up to limit idle connections.
func NewIdle(limit int) *Idle {
	return &Idle{limit: limit, conns: list.New(), elements: map[net.Conn]*list.Element{}}
}

// ConnState records the new state of a connection.
func (i *Idle) ConnState(c net.Conn, s http.ConnState) {
	if oldest := i.track(c, s == http.StateIdle); oldest != nil {
		_ = oldest.Close() // the server notices and cleans up
	}
}

// track records whether c is idle. It returns the connection to close, or nil.
func (i *Idle) track(c net.Conn, idle bool) net.Conn {
	i.mu.Lock()
	defer i.mu.Unlock()
	if e, ok := i.elements[c]; ok {
		i.conns.Remove(e)
		delete(i.elements, c)
	}
	if !idle {
		return nil
	}
	i.elements[c] = i.conns.PushBack(c)
	if i.conns.Len() <= i.limit {
		return nil
	}
	oldest := i.conns.Remove(i.conns.Front()).(net.Conn)
	delete(i.elements, oldest)
	return oldest
}
