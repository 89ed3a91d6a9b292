package proxy

import (
	"crypto/tls"
	"encoding/binary"
	"net"
	"net/http"
	"slices"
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

// frames is a visitor's HTTP/2 connection, above TLS. It charges each request as it arrives, because some requests never reach the
// proxy's handler: package http answers them itself with 400 or 431, and keeps them for as long as the visitor doesn't take the answer.
type frames struct {
	net.Conn
	visitor *conn

	skip   int     // the bytes before the next frame's header
	header [9]byte // of the next frame
	filled int     // the bytes of header that have arrived
	block  int     // the bytes in the frames of a request's header, until the last of those frames

	isTrailer bool // the last HEADERS frame has begun the trailers of a request
	// withBody lists the latest streams whose request has a body, and so may have trailers. Comparing with the highest stream would not
	// do: package http ignores the number of a malformed frame, so later requests with lower numbers would pass for trailers.
	withBody []uint32
}

// Read implements net.Conn.
func (f *frames) Read(p []byte) (int, error) {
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
	const typeHeaders, typeContinuation, flagEndStream, flagEndHeaders = 0x1, 0x9, 0x1, 0x4
	length, frameType, flags := int(f.header[0])<<16|int(f.header[1])<<8|int(f.header[2]), f.header[3], f.header[4]
	f.skip, f.filled = length, 0
	if frameType == typeHeaders {
		f.beginHeaders(binary.BigEndian.Uint32(f.header[5:])&^(1<<31), flags&flagEndStream == 0)
	}
	if frameType != typeHeaders && frameType != typeContinuation {
		return
	}
	f.block = min(f.block+length, maxHeaderBytes)
	if flags&flagEndHeaders == 0 {
		return
	}
	if !f.isTrailer || f.block > maxFreeTrailerBytes { // costOf allows for trailers
		f.visitor.expect(int64(requestCost + unparsedFactor*f.block))
	}
	f.block = 0
}

// maxFreeTrailerBytes is the size above which trailers are charged as a request. They may really be one: package http ignores a
// malformed frame, and lets the visitor use its stream again. Up to this size, the charge for the malformed frame covers that request.
const maxFreeTrailerBytes = 1 << 10

// beginHeaders notes whether a HEADERS frame begins a request or its trailers.
func (f *frames) beginHeaders(stream uint32, hasBody bool) {
	i := slices.Index(f.withBody, stream)
	f.isTrailer = i >= 0
	switch {
	case f.isTrailer:
		f.withBody = slices.Delete(f.withBody, i, i+1)
	case hasBody:
		f.withBody = append(f.withBody[max(0, len(f.withBody)+1-maxStreams):], stream)
	}
}
