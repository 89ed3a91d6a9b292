package sandbox

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/coder/websocket"

	"mezzo/internal/httpcall"
)

// socket is a WebSocket as a byte stream. Only one Write may run at a time.
type socket struct {
	net.Conn
	ws       *websocket.Conn
	below    *joiner
	answered func() // may be nil
}

// dialSocket opens a WebSocket. The response is not nil if the server has refused.
func dialSocket(ctx context.Context, hc http.Client, target string, header http.Header, answered func()) (*socket, *http.Response, error) {
	below := &joiner{}
	if hc.Transport != nil { // the default transport is left alone, and below stays unused
		hc.Transport = below.insertInto(hc.Transport)
	}
	ws, resp, err := websocket.Dial(ctx, target, &websocket.DialOptions{HTTPClient: &hc, HTTPHeader: header})
	if err != nil {
		return nil, resp, err
	}
	return &socket{websocket.NetConn(context.Background(), ws, websocket.MessageBinary), ws, below, answered}, nil, nil
}

func (s *socket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n > 0 && s.answered != nil {
		s.answered()
	}
	return n, err
}

// Write sends b as one message, with one write to the connection.
func (s *socket) Write(b []byte) (int, error) {
	s.below.hold()
	n, err := s.Conn.Write(b)
	return n, cmp.Or(err, s.below.flush())
}

// Close does not wait for the agent, which may be silent.
func (s *socket) Close() error { return s.ws.CloseNow() }

// joiner is the connection below a WebSocket. The library masks and writes a client's message in parts of 4 KiB, and each part would
// cost a TLS record and a system call at both ends. So a joiner collects the writes between hold and flush.
type joiner struct {
	io.ReadWriteCloser

	mu      sync.Mutex // the library's reader writes too, when it answers a ping
	holding bool
	pending []byte
}

// insertInto returns a transport that puts j on top of the connection of a WebSocket.
func (j *joiner) insertInto(transport http.RoundTripper) http.RoundTripper {
	return httpcall.Transport(func(r *http.Request) (*http.Response, error) {
		resp, err := transport.RoundTrip(r)
		if err == nil && resp.StatusCode == http.StatusSwitchingProtocols {
			if conn, ok := resp.Body.(io.ReadWriteCloser); ok {
				j.ReadWriteCloser, resp.Body = conn, j
			}
		}
		return resp, err
	})
}

func (j *joiner) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.holding {
		return j.ReadWriteCloser.Write(b)
	}
	j.pending = append(j.pending, b...)
	return len(b), nil
}

func (j *joiner) hold() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.holding = true
}

func (j *joiner) flush() (err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.pending) > 0 {
		_, err = j.ReadWriteCloser.Write(j.pending)
	}
	j.holding, j.pending = false, j.pending[:0]
	return err
}
