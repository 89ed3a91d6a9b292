package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/coder/websocket"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/refusal"
	"mezzo/api/mezzo/web"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

// heartbeatInterval is the time between two signs of life on a quiet WebSocket. Proxies close idle connections.
const heartbeatInterval = 15 * time.Second

// smallMessageBytes is the size up to which a message to a client is free. It is also the default limit of a client's messages.
const smallMessageBytes = 8 << 10

// webSocket is a WebSocket to a client.
type webSocket struct {
	conn *websocket.Conn
	// ctx ends with the request, and when the client is gone or silent.
	ctx    context.Context
	cancel context.CancelFunc
	unsent *ledger.Shared // pays for the messages that the client has not read
}

// acceptSocket turns r into a WebSocket, which the caller must read from and close. If that fails, it writes the error
// response and returns nil.
func acceptSocket(w http.ResponseWriter, r *http.Request, unsent *ledger.Shared) *webSocket {
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true}) // the guard has checked the origin
	if err != nil {
		return nil
	}
	s := &webSocket{conn: conn, unsent: unsent}
	conn.SetReadLimit(smallMessageBytes)
	s.ctx, s.cancel = context.WithCancel(r.Context())
	go func() {
		for pause.For(s.ctx, heartbeatInterval) == nil {
			ctx, cancel := context.WithTimeout(s.ctx, 2*liveness.StallTimeout)
			if conn.Ping(ctx) != nil {
				s.cancel()
			}
			cancel()
		}
	}()
	return s
}

// receive passes the client's messages to handle until the connection ends, and then ends s.ctx. handle must not keep a message.
func (s *webSocket) receive(handle func(kind websocket.MessageType, message []byte)) {
	defer s.cancel()
	for message := new(bytes.Buffer); ; message.Reset() {
		kind, r, err := s.conn.Reader(context.WithoutCancel(s.ctx)) // close ends it, after the last message
		if err == nil {
			_, err = message.ReadFrom(r)
		}
		if err != nil {
			return
		}
		handle(kind, message.Bytes())
	}
}

func (s *webSocket) write(kind websocket.MessageType, message []byte) error {
	if n := int64(len(message)); n > smallMessageBytes {
		if err := s.unsent.TakeFor(accountIn(s.ctx), 0, n); err != nil {
			return err
		}
		defer s.unsent.Add(accountIn(s.ctx), -n)
	}
	ctx, cancel := context.WithTimeout(s.ctx, liveness.StallTimeout)
	defer cancel()
	return s.conn.Write(ctx, kind, message)
}

// send writes an event as JSON.
func (s *webSocket) send(event any) error {
	text, err := json.Marshal(event)
	if err != nil {
		return err
	}
	return s.write(websocket.MessageText, text)
}

func (s *webSocket) close() {
	_ = s.conn.Close(websocket.StatusNormalClosure, "") // it waits a few seconds at most for the client
	s.cancel()
}

// failureOf describes err for a client that has its HTTP status already.
func failureOf(err error) web.Failure {
	return web.Failure{Error: errs.Text(err), Status: httpserve.Status(refusal.Own, err)}
}
