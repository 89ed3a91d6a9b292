package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/codec"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/recordio"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

// agentClient is a client for one agent's operator API. Commands mainly use it to start processes in
// a task's container and to stream their input and output.
type agentClient struct {
	http *http.Client
	addr string                           // "host:port"
	warn func(format string, args ...any) // reports that the agent is silent; may be nil
}

const recordIOType = "application/recordio"

// maxRecordBytes bounds one record of a stream.
const maxRecordBytes = 16 << 20

func (a *agentClient) newRequest(ctx context.Context, contentType string, body io.Reader) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+a.addr+"/api/v1", body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", contentType)
	return req, nil
}

// call makes a non-streaming call and returns its response.
func (a *agentClient) call(ctx context.Context, c *agent.Call) (*agent.Response, error) {
	body, err := codec.Protobuf.Marshal(c)
	if err != nil {
		return nil, err
	}
	req, err := a.newRequest(ctx, codec.Protobuf.ContentType(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", codec.Protobuf.ContentType())
	if c.GetType() == agent.Call_WAIT_NESTED_CONTAINER || c.GetType() == agent.Call_GET_VOLUMES {
		// These calls change nothing. With this key, net/http repeats a request whose idle connection
		// the agent has just closed. It does not send the header.
		req.Header["Idempotency-Key"] = nil
	}
	answer, err := fetch(a.http, req)
	if err != nil {
		return nil, err
	}
	resp := &agent.Response{}
	if len(answer) == 0 {
		return resp, nil
	}
	return resp, codec.Protobuf.Unmarshal(answer, resp)
}

// stream makes a call that streams the output of a process, and copies that output to stdout and
// stderr until EOF. If onStart is not nil, stream calls it as soon as the agent has accepted the
// call, before copying any output.
func (a *agentClient) stream(ctx context.Context, c *agent.Call, stdout, stderr io.Writer, onStart func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(a.watch(ctx)) }()
	body, err := codec.Protobuf.Marshal(c)
	if err != nil {
		return err
	}
	req, err := a.newRequest(ctx, codec.Protobuf.ContentType(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Accept", recordIOType)
	req.Header.Set("Message-Accept", codec.Protobuf.ContentType())
	late := time.AfterFunc(agentTimeout, func() { cancel(fmt.Errorf("%w within %v", liveness.ErrSilent, agentTimeout)) })
	resp, err := a.http.Do(req)
	late.Stop()
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // a truncated message is good enough
		return &client.Error{Status: resp.StatusCode, Message: strings.TrimSpace(string(text))}
	}
	if onStart != nil {
		onStart()
	}
	records := recordio.NewReader(resp.Body, maxRecordBytes)
	for {
		rec, err := records.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("the connection to the agent broke: %w", err)
		}
		var p agent.ProcessIO
		if err := codec.Protobuf.Unmarshal(rec, &p); err != nil {
			return err
		}
		w := stdout
		if p.GetData().GetType() == agent.ProcessIO_Data_STDERR {
			w = stderr
		}
		if p.GetType() == agent.ProcessIO_DATA {
			if _, err := w.Write(p.GetData().GetData()); err != nil {
				return err
			}
		}
	}
}

// agentTimeout is how long a stream waits for a silent agent. It is long, because closing the stream of
// `mezzo exec` kills its process.
const agentTimeout = 2 * liveness.StallTimeout

// watch checks that the agent is alive, which the stream of a quiet process does not show. It returns
// an error when the agent has not answered for agentTimeout, or when ctx ends.
func (a *agentClient) watch(ctx context.Context) error {
	notice := reminder{print: a.warn}
	// Failed checks are counted instead of time, which also passes while this process is suspended.
	const interval = 5 * time.Second
	var silent time.Duration
	for pause.For(ctx, interval) == nil {
		checkCtx, cancel := context.WithTimeout(ctx, 2*interval)
		req, err := http.NewRequestWithContext(checkCtx, http.MethodGet, "http://"+a.addr+"/health", nil)
		if err == nil {
			_, err = fetch(a.http, req)
		}
		timedOut := checkCtx.Err() != nil
		cancel()
		if err == nil || errors.As(err, new(*client.Error)) || ctx.Err() != nil { // a sick agent is alive too
			silent = 0
			continue
		}
		silent += interval
		if timedOut {
			silent += 2 * interval
		}
		if silent >= agentTimeout {
			return fmt.Errorf("agent at %s: %w for %v", a.addr, liveness.ErrSilent, agentTimeout)
		}
		if a.warn != nil {
			notice.remind("the agent at %s has not answered for %v; waiting up to %v", a.addr, silent, agentTimeout)
		}
	}
	return context.Cause(ctx)
}

// stdinStream writes to the body of a long-running ATTACH_CONTAINER_INPUT request, which carries a
// process's stdin and changes of its terminal size.
type stdinStream struct {
	w *recordio.Writer
	c io.Closer
}

// attachInput connects to the stdin of the process in the given container. The request runs in a
// goroutine, which calls done with the result.
func (a *agentClient) attachInput(ctx context.Context, id *v1.ContainerID, done func(error)) (*stdinStream, error) {
	r, w := io.Pipe()
	req, err := a.newRequest(ctx, recordIOType, r)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Message-Content-Type", codec.Protobuf.ContentType())
	in := &stdinStream{w: recordio.NewWriter(w), c: w}
	go func() {
		_, err := fetch(a.http, req)
		_ = r.CloseWithError(io.ErrClosedPipe) // make further writes fail instead of blocking
		done(err)
	}()
	// The first record of the stream must identify the container.
	return in, in.send(&agent.Call_AttachContainerInput{Type: agent.Call_AttachContainerInput_CONTAINER_ID.Enum(), ContainerId: id})
}

func (in *stdinStream) send(c *agent.Call_AttachContainerInput) error {
	rec, err := codec.Protobuf.Marshal(&agent.Call{Type: agent.Call_ATTACH_CONTAINER_INPUT.Enum(), AttachContainerInput: c})
	if err != nil {
		return err
	}
	return in.w.Write(rec)
}

func (in *stdinStream) io(p *agent.ProcessIO) error {
	return in.send(&agent.Call_AttachContainerInput{Type: agent.Call_AttachContainerInput_PROCESS_IO.Enum(), ProcessIo: p})
}

// Write sends b to the process. An empty b means EOF.
func (in *stdinStream) Write(b []byte) (int, error) {
	return len(b), in.io(&agent.ProcessIO{
		Type: agent.ProcessIO_DATA.Enum(), Data: &agent.ProcessIO_Data{Type: agent.ProcessIO_Data_STDIN.Enum(), Data: b},
	})
}

// sendEOF closes the process's stdin. It ignores errors, because the process may have exited
// already.
func (in *stdinStream) sendEOF() {
	if _, err := in.Write(nil); err == nil {
		_ = in.c.Close() // ends the request body; closing a pipe never fails
	}
}

func (in *stdinStream) resize(columns, rows int) error {
	return in.io(&agent.ProcessIO{Type: agent.ProcessIO_CONTROL.Enum(), Control: &agent.ProcessIO_Control{
		Type: agent.ProcessIO_Control_TTY_INFO.Enum(), TtyInfo: ttyInfo(columns, rows),
	}})
}

func ttyInfo(columns, rows int) *v1.TTYInfo {
	return &v1.TTYInfo{WindowSize: &v1.TTYInfo_WindowSize{Rows: proto.Uint32(uint32(rows)), Columns: proto.Uint32(uint32(columns))}}
}

// wait returns the exit code of a process as a shell would report it. It waits only for
// liveness.CallTimeout, so call it after the process's output has ended.
func (a *agentClient) wait(ctx context.Context, id *v1.ContainerID) (code int, err error) {
	ctx, cancel := withCallTimeout(ctx)
	defer cancel()
	resp, err := a.call(ctx, &agent.Call{
		Type:                agent.Call_WAIT_NESTED_CONTAINER.Enum(),
		WaitNestedContainer: &agent.Call_WaitNestedContainer{ContainerId: id},
	})
	if err != nil {
		return 0, err
	}
	w := resp.GetWaitNestedContainer()
	if w.ExitStatus == nil {
		return 0, errors.New("the agent lost its exit status")
	}
	// Decode the wait(2) status: the low 7 bits are the signal, and the next byte is the exit code.
	status := int(w.GetExitStatus())
	if sig := status & 0x7f; sig != 0 {
		return 128 + sig, nil
	}
	return status >> 8 & 0xff, nil
}

// signal sends a signal to a process.
func (a *agentClient) signal(ctx context.Context, id *v1.ContainerID, sig int32) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err := a.call(ctx, &agent.Call{
		Type:                agent.Call_KILL_NESTED_CONTAINER.Enum(),
		KillNestedContainer: &agent.Call_KillNestedContainer{ContainerId: id, Signal: proto.Int32(sig)},
	})
	return err
}
