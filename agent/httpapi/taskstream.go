package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/coder/websocket"

	"mezzo/agent/launch"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/web"
	"mezzo/internal/taskstream"
)

// taskStream serves web.StreamPath: it copies bytes between a WebSocket and the shim that has the task's stream.
//
// The caller must be allowed to read the task's output, and to send it input if the task takes any. It must also know the stream's key.
// Otherwise a teammate could take output away from the task's client, or put bytes into its input.
func (s *Server) taskStream(w http.ResponseWriter, r *http.Request) error {
	done, err := s.accounts.logs.Open(accountIn(r.Context()))
	if err != nil {
		return err
	}
	defer done()
	leave, err := s.accounts.reads.Enter(r.Context(), accountIn(r.Context()))
	if err != nil {
		return err
	}
	t, err := s.findTask(r)
	leave()
	if err != nil {
		return err
	}
	if t.dir == "" {
		_, err := s.placeInTask(r, t, "") // for its refusal
		return err
	}
	if t.hasInput && t.container != nil && !s.authorizeCall(w, r, inputCall(t.container)) {
		return nil
	}
	q := r.URL.Query()
	name := launch.StreamName(q.Get("framework"), q.Get("task"), taskstream.Digest(r.Header.Get(web.StreamKeyHeader)))
	shim, err := s.Processes.DialStream(r.Context(), name)
	if errors.Is(err, errs.NotFound) {
		return fmt.Errorf("the task has no stream with this key, or no longer: %w", errs.Conflict)
	}
	if err != nil {
		return fmt.Errorf("connect to the task's shim: %w: %w", err, errs.Unavailable)
	}
	s.relayStream(w, r, shim)
	return nil
}

// inputCall returns the call whose permissions are needed to send input to a container or a session.
func inputCall(id *v1.ContainerID) *agent.Call {
	return &agent.Call{Type: agent.Call_ATTACH_CONTAINER_INPUT.Enum(), AttachContainerInput: &agent.Call_AttachContainerInput{
		Type: agent.Call_AttachContainerInput_CONTAINER_ID.Enum(), ContainerId: id,
	}}
}

// maxRelayedBytes is the size of the largest message to a stream's client. It exceeds that of a usual frame, which would else need two.
const maxRelayedBytes = 64 << 10

// relayStream turns r into a WebSocket, and copies bytes between that and the far end of a stream, which it closes.
func (s *Server) relayStream(w http.ResponseWriter, r *http.Request, far net.Conn) {
	defer far.Close()
	client := acceptSocket(w, r, s.accounts.unsent)
	if client == nil {
		return
	}
	defer client.close()
	client.conn.SetReadLimit(taskstream.MaxFrameBytes)
	context.AfterFunc(client.ctx, func() { far.Close() })
	received := make(chan struct{})
	go func() {
		defer close(received)
		client.receive(func(_ websocket.MessageType, message []byte) {
			_, _ = far.Write(message) // the loop below notices an end that has gone
		})
	}()
	for buffer := make([]byte, maxRelayedBytes); ; {
		n, err := far.Read(buffer)
		if err != nil {
			return
		}
		if client.write(websocket.MessageBinary, buffer[:n]) != nil {
			// The client may have left with a last frame, which lets the far end forget the stream.
			client.close()
			<-received
			return
		}
	}
}
