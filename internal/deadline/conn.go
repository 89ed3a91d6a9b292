package deadline

import (
	"net"
	"net/http"
	"sync/atomic"
)

// watchedConn is a connection from Watch.
type watchedConn struct {
	net.Conn
	client string
	idle   atomic.Pointer[Idle] // where it waits; nil while it does not
	closed atomic.Bool
}

// Watch wraps a new connection of a client, below TLS and all other layers. While the result waits in an Idle, the bytes
// that it receives count too, because the server keeps a header in memory until it is complete. Close removes the
// connection from the Idle.
//
// An Idle recognizes the result inside other wrappers by its LocalAddr. A wrapper that replaces that address must
// give the new address a method Unwrap() net.Addr.
func Watch(c net.Conn, client string) net.Conn { return &watchedConn{Conn: c, client: client} }

// watchedAddr is the local address of a watchedConn. It is only a pointer, so that LocalAddr allocates nothing: each read calls it.
type watchedAddr struct{ conn *watchedConn }

func (a watchedAddr) Network() string { return a.conn.Conn.LocalAddr().Network() }

func (a watchedAddr) String() string { return a.conn.Conn.LocalAddr().String() }

// watchedAt returns the connection with a local address, or nil if it is not from Watch.
func watchedAt(local any) *watchedConn {
	switch a := local.(type) {
	case watchedAddr:
		return a.conn
	case interface{ Unwrap() net.Addr }:
		return watchedAt(a.Unwrap())
	}
	return nil
}

func (c *watchedConn) LocalAddr() net.Addr { return watchedAddr{c} }

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if i := c.idle.Load(); i != nil && n > 0 {
		closeAll(i.charge(c, n))
	}
	return n, err
}

func (c *watchedConn) Close() error {
	c.closed.Store(true)
	if i := c.idle.Load(); i != nil {
		i.Set(c, false)
	}
	return c.Conn.Close()
}

// CloseWrite closes only the sending direction, if the wrapped connection supports that.
func (c *watchedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Busy takes the connection of an HTTP/1 request out of the Idle in which it waits, until the caller calls done. The
// caller must count the request against another limit.
func Busy(r *http.Request) (done func()) {
	if c := watchedAt(r.Context().Value(http.LocalAddrContextKey)); c != nil && r.ProtoMajor == 1 {
		if i := c.idle.Load(); i != nil {
			i.Set(c, false)
			header := headerBytes(r)
			return func() { i.waitWith(c, header) }
		}
	}
	return func() {}
}
