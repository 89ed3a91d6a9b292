package httpapi

import (
	"context"
	"net"
	"net/http"
)

// batchConn is an accepted HTTP connection with optional write buffering. During writeBatch it
// buffers writes to save system calls, which matters after a failover, when a framework receives
// thousands of task updates in a row. The buffer is below net/http, so each event remains a separate
// HTTP chunk.
//
// batchConn needs no lock: during writeBatch, only the handler that called it writes.
type batchConn struct {
	Conn             // the underlying connection
	buffering bool   // a writeBatch call is in progress
	pending   []byte // written while buffering, and not yet sent; at most maxPendingBytes
}

// Conn is a connection that can be half-closed.
type Conn interface {
	net.Conn
	CloseWrite() error
}

// BatchConn wraps c so that handlers can combine many writes into one. See also WithBatchConn.
func BatchConn(c Conn) net.Conn { return &batchConn{Conn: c} }

const maxPendingBytes = 64 << 10

// Write implements net.Conn.
func (c *batchConn) Write(b []byte) (int, error) {
	if !c.buffering {
		return c.Conn.Write(b)
	}
	if len(c.pending)+len(b) > maxPendingBytes {
		if err := c.flush(); err != nil {
			return 0, err
		}
		if len(b) > maxPendingBytes {
			return c.Conn.Write(b)
		}
	}
	c.pending = append(c.pending, b...)
	return len(b), nil
}

// flush writes the buffered bytes to the connection.
func (c *batchConn) flush() error {
	if len(c.pending) == 0 {
		return nil
	}
	_, err := c.Conn.Write(c.pending)
	c.pending = c.pending[:0]
	return err
}

type batchKey struct{}

// WithBatchConn stores c in the context of its requests, where writeBatch finds it. It is meant for
// http.Server.ConnContext.
func WithBatchConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, batchKey{}, c)
}

// writeBatch calls write with buffering enabled on r's connection, and flushes afterwards. For
// HTTP/2, which does its own buffering, and for connections other than a batchConn, it just calls
// write.
func writeBatch(r *http.Request, write func() error) error {
	c, ok := r.Context().Value(batchKey{}).(*batchConn)
	if !ok || r.ProtoMajor != 1 {
		return write()
	}
	c.buffering = true
	err := write()
	c.buffering = false
	if flushErr := c.flush(); err == nil {
		err = flushErr
	}
	c.pending = nil // free the buffer: most frameworks are idle most of the time
	return err
}
