// Package streamtest plays an agent that serves the stream of a task, for tests of clients.
package streamtest

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/http/httptest"

	"github.com/coder/websocket"

	"mezzo/internal/taskstream"
)

// Serve turns r into a WebSocket, and connects that to the shim's end of a stream. It returns when the connection has ended.
func Serve(w http.ResponseWriter, r *http.Request, shim *taskstream.Pipe) {
	if ws, err := websocket.Accept(w, r, nil); err == nil {
		serve(ws, shim)
	}
}

func serve(ws *websocket.Conn, shim *taskstream.Pipe) {
	_ = shim.Serve(socket{websocket.NetConn(context.Background(), ws, websocket.MessageBinary), ws}) // the client may connect again
}

type socket struct {
	net.Conn
	ws *websocket.Conn
}

func (s socket) Close() error { return s.ws.CloseNow() }

// Respond is like Serve for an http.RoundTripper, and needs no network. The response has the headers of w.
func Respond(w *httptest.ResponseRecorder, r *http.Request, shim *taskstream.Pipe) (*http.Response, error) {
	client, server := net.Pipe()
	ws, err := websocket.Accept(hijacker{w, server}, r, nil)
	if err != nil {
		return nil, err
	}
	go serve(ws, shim)
	return &http.Response{StatusCode: http.StatusSwitchingProtocols, Header: w.Header(), Body: client}, nil
}

type hijacker struct {
	http.ResponseWriter
	conn net.Conn
}

func (h hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return h.conn, bufio.NewReadWriter(bufio.NewReader(h.conn), bufio.NewWriter(h.conn)), nil
}
