package proxy

import (
	"crypto/tls"
	"net"
	"net/http"
)

// serveHTTP2 serves a connection whose TLS handshake has chosen HTTP/2, and returns when it has ended. The server h takes it for
// unencrypted HTTP/2, because that is the only way to let package http read through frames.
func serveHTTP2(h *http.Server, encrypted *tls.Conn) {
	const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	_ = h.Serve(&single{frames: &frames{Conn: encrypted, visitor: connOf(encrypted), skip: len(preface)}}) // it always returns an error
}

// single is a net.Listener with one connection.
type single struct {
	frames   *frames
	accepted bool
}

// Accept returns the connection. The second call waits until that is closed.
func (l *single) Accept() (net.Conn, error) {
	if l.accepted {
		<-l.frames.visitor.closed.Done()
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.frames, nil
}

func (l *single) Addr() net.Addr { return l.frames.LocalAddr() }
func (*single) Close() error     { return nil }

// unseen is what package http may hold for an HTTP/2 connection, without the proxy's handler seeing it.
type unseen struct {
	// headers counts the headers that have not reached the handler. Package http answers a malformed request itself, and keeps it for as
	// long as the visitor doesn't take the answer. It also keeps trailers.
	headers int64
	data    int64 // the bytes of uploads since the connection was last idle
	control int64 // the charge for other frames, such as pings, whose answers may wait in a queue; writing to the visitor refunds it
}

const (
	headerCost  = 256 << 10 // a few compressed bytes can stand for thousands of fields
	controlCost = 128
)

func (u unseen) bytes() int64 {
	return min(u.headers, maxStreams)*headerCost + min(u.data, connectionWindow) + u.control
}

// frames is a visitor's HTTP/2 connection, above TLS. It counts the frames that pass, for conn.unseen.
type frames struct {
	net.Conn
	visitor *conn

	skip   int     // the bytes before the next frame's header
	header [9]byte // of the next frame
	filled int     // the bytes of header that have arrived
}

// Read implements net.Conn.
func (f *frames) Read(p []byte) (int, error) {
	if err := f.visitor.awaitBrake(); err != nil { // one record of TLS can hold all requests of a connection
		return 0, err
	}
	n, err := f.Conn.Read(p)
	for rest := p[:n]; len(rest) > 0; {
		skipped := min(f.skip, len(rest))
		copied := copy(f.header[f.filled:], rest[skipped:])
		f.skip, f.filled, rest = f.skip-skipped, f.filled+copied, rest[skipped+copied:]
		if f.filled == len(f.header) {
			f.beginFrame()
		}
	}
	return n, err
}

// beginFrame interprets a complete f.header, as in section 4.1 of RFC 9113.
func (f *frames) beginFrame() {
	const typeData, typeHeaders = 0x0, 0x1
	f.skip, f.filled = int(f.header[0])<<16|int(f.header[1])<<8|int(f.header[2]), 0
	f.visitor.mu.Lock()
	defer f.visitor.mu.Unlock()
	u := &f.visitor.unseen
	switch f.header[3] {
	case typeHeaders:
		u.headers++
	case typeData:
		u.data += int64(f.skip + controlCost)
	default:
		u.control = min(u.control+controlCost, 10_000*controlCost) // package http closes a connection with a longer queue
	}
}

// Write implements net.Conn.
func (f *frames) Write(p []byte) (int, error) {
	n, err := f.Conn.Write(p)
	f.visitor.mu.Lock()
	defer f.visitor.mu.Unlock()
	f.visitor.unseen.control = max(f.visitor.unseen.control-int64(n), 0)
	return n, err
}
