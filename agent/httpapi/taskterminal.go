package httpapi

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/coder/websocket"
	"golang.org/x/sync/semaphore"

	"mezzo/agent/httpapi/session"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/web"
	"mezzo/containerizer"
)

const (
	// maxInputBytes bounds a message to a terminal.
	maxInputBytes = 64 << 10
	// maxPendingInputs is how many such messages may wait for a process that does not read, and maxPendingBytes their size.
	maxPendingInputs = 256
	maxPendingBytes  = 2 * maxInputBytes
	// defaultShell starts the best shell that a container has.
	defaultShell = "command -v bash >/dev/null && exec bash; exec sh"
)

// taskTerminal serves web.TerminalPath: a session with a terminal, on a WebSocket. It needs the same permissions as the
// calls LAUNCH_NESTED_CONTAINER_SESSION and ATTACH_CONTAINER_INPUT.
func (s *Server) taskTerminal(w http.ResponseWriter, r *http.Request) {
	client := acceptSocket(w, r, s.accounts.unsent)
	if client == nil {
		return
	}
	defer client.close()
	client.conn.SetReadLimit(maxInputBytes)
	sess, output, failure := s.launchTerminal(r)
	if sess == nil {
		_ = client.send(failure) // the client may be gone
		return
	}
	defer s.containers.closeSession(r.Context(), sess)
	go forwardKeys(client, sess)
	err := client.send(web.TerminalEvent{Started: true})
	for open := true; open && err == nil; {
		var chunk session.Chunk
		select {
		case chunk, open = <-output.Next():
			if open {
				err = client.write(websocket.MessageBinary, chunk.Data)
			}
		case <-client.ctx.Done():
			return
		}
	}
	if errors.Is(err, errs.Exhausted) {
		_ = client.send(failureOf(err)) // the client may be gone
	}
	if err != nil {
		return
	}
	last := web.TerminalEvent{Failure: web.Failure{Error: "the agent lost the exit code", Status: http.StatusInternalServerError}}
	if code, lost, err := sess.Wait(client.ctx); err == nil && !lost {
		last = web.TerminalEvent{Exit: &code}
	}
	_ = client.send(last) // the client may be gone
}

// launchTerminal starts the process that r asks for. If it can't, the session is nil.
func (s *Server) launchTerminal(r *http.Request) (*session.Session, *session.Reader, web.Failure) {
	t, err := s.findTask(r)
	if err == nil && t.container == nil {
		err = fmt.Errorf("the task has ended: %w", errs.Conflict)
	}
	if err != nil {
		return nil, nil, failureOf(err)
	}
	id := &v1.ContainerID{Value: new("terminal-" + rand.Text()), Parent: t.container}
	launch := &agent.Call{Type: agent.Call_LAUNCH_NESTED_CONTAINER_SESSION.Enum(), LaunchNestedContainerSession: terminalOf(id, r.URL.Query())}
	var refused keptRefusal
	if !s.authorizeCalls(&refused, r, launch, inputCall(id)) {
		return nil, nil, web.Failure{Error: strings.TrimSpace(refused.String()), Status: refused.status}
	}
	sess, output, err := s.containers.startSession(r.Context(), launch)
	if err != nil {
		return nil, nil, failureOf(err)
	}
	return sess, output, web.Failure{}
}

// terminalOf describes the session that a query asks for. A missing or malformed size becomes the default one.
func terminalOf(id *v1.ContainerID, q url.Values) *agent.Call_LaunchNestedContainerSession {
	size := func(name string) *uint32 {
		n, _ := strconv.ParseUint(q.Get(name), 10, 16)
		return new(uint32(n))
	}
	args := q["command"]
	if len(args) == 0 {
		args = []string{"sh", "-c", defaultShell}
	}
	return &agent.Call_LaunchNestedContainerSession{
		ContainerId: id,
		Command: &v1.CommandInfo{Shell: new(false), Value: &args[0], Arguments: args, Environment: &v1.Environment{
			Variables: []*v1.Environment_Variable{{Name: new("TERM"), Value: new("xterm-256color")}},
		}},
		Container: &v1.ContainerInfo{
			Type:    v1.ContainerInfo_MESOS.Enum(),
			TtyInfo: &v1.TTYInfo{WindowSize: &v1.TTYInfo_WindowSize{Columns: size("columns"), Rows: size("rows")}},
		},
	}
}

// forwardKeys passes the client's input and sizes to a session. Input waits in a queue, so that the end of the connection
// is noticed even while the process reads nothing.
func forwardKeys(client *webSocket, sess *session.Session) {
	pending := make(chan []byte, maxPendingInputs)
	defer close(pending)
	room := semaphore.NewWeighted(maxPendingBytes)
	go func() {
		for keys := range pending {
			_ = sess.Input(keys) // fails only if the process has ended
			room.Release(int64(len(keys)))
		}
	}()
	client.receive(func(kind websocket.MessageType, message []byte) {
		var size web.Window
		switch {
		case kind == websocket.MessageText && json.Unmarshal(message, &size) == nil:
			_ = sess.Resize(client.ctx, containerizer.Window{Columns: size.Columns, Rows: size.Rows})
		case kind == websocket.MessageBinary && len(message) > 0: // empty input would close the terminal
			if room.Acquire(client.ctx, int64(len(message))) != nil {
				return
			}
			select {
			case pending <- bytes.Clone(message):
			case <-client.ctx.Done():
			}
		}
	})
}

// keptRefusal is an http.ResponseWriter that keeps an error response, for a client whose connection has become a WebSocket.
type keptRefusal struct {
	bytes.Buffer
	status int
}

func (*keptRefusal) Header() http.Header      { return http.Header{} }
func (r *keptRefusal) WriteHeader(status int) { r.status = status }
