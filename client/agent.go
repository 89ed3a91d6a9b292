package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/recordio"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

// Agent calls the API of one agent. Get one from Client.Agent. Package sandbox reads the output of tasks, and runs commands in them.
type Agent struct {
	Daemon
	Warn     func(format string, args ...any) // reports that the agent is silent during a stream; may be nil
	Header   http.Header                      // is added by Call; may be nil
	MaxBytes int64                            // limits a response to Call; 0 means 512 MiB
}

const recordIOType = "application/recordio"

// maxRecordBytes bounds one record of a stream.
const maxRecordBytes = 16 << 20

// Call makes a call of Mesos's operator API that is no stream, and returns its response.
func (a *Agent) Call(ctx context.Context, c *agent.Call) (*agent.Response, error) {
	body, err := codec.Protobuf.Marshal(c)
	if err != nil {
		return nil, err
	}
	r := Request{Path: operatorPath, Header: protobufHeader.Clone(), Body: body, MaxBytes: a.MaxBytes}
	maps.Copy(r.Header, a.Header)
	r.Repeatable = c.GetType() == agent.Call_GET_VOLUMES // it changes nothing
	answer, _, err := a.Read(ctx, r)
	if err != nil {
		return nil, err
	}
	resp := &agent.Response{}
	if len(answer) == 0 {
		return resp, nil
	}
	return resp, codec.Protobuf.Unmarshal(answer, resp)
}

// Upload sends r, whose body may take any time as long as the agent is alive.
func (a *Agent) Upload(ctx context.Context, r Request) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(a.watch(ctx)) }()
	return a.Do(ctx, r, nil)
}

// Stream makes a call that streams the output of a process, and copies that output to stdout and stderr until EOF.
func (a *Agent) Stream(ctx context.Context, c *agent.Call, stdout, stderr io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(a.watch(ctx)) }()
	body, err := codec.Protobuf.Marshal(c)
	if err != nil {
		return err
	}
	header := http.Header{
		"Content-Type": {codec.Protobuf.ContentType()}, "Accept": {recordIOType}, "Message-Accept": {codec.Protobuf.ContentType()},
	}
	late := time.AfterFunc(agentTimeout, func() { cancel(fmt.Errorf("%w within %v", liveness.ErrSilent, agentTimeout)) })
	resp, err := httpcall.Send(ctx, a.HTTP, a.url(), Request{Path: operatorPath, Header: header, Body: body})
	late.Stop()
	if err != nil {
		return err
	}
	defer resp.Body.Close()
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

// agentTimeout is how long a stream waits for a silent agent.
const agentTimeout = 2 * liveness.StallTimeout

// watch checks that the agent is alive, which the stream of a quiet process does not show. It returns
// an error when the agent has not answered for agentTimeout, or when ctx ends.
func (a *Agent) watch(ctx context.Context) error {
	var warned time.Time
	// Failed checks are counted instead of time, which also passes while this process is suspended.
	const interval = 5 * time.Second
	var silent time.Duration
	for pause.For(ctx, interval) == nil {
		checkCtx, cancel := context.WithTimeout(ctx, 2*interval)
		err := a.Do(checkCtx, Request{Path: "/health", MaxBytes: maxHealthBytes}, nil)
		timedOut := checkCtx.Err() != nil
		cancel()
		if err == nil || StatusOf(err) != 0 || ctx.Err() != nil { // a sick agent is alive too
			silent = 0
			continue
		}
		silent += interval
		if timedOut {
			silent += 2 * interval
		}
		if silent >= agentTimeout {
			return fmt.Errorf("agent at %s: %w for %v", a.Addr, liveness.ErrSilent, agentTimeout)
		}
		if a.Warn != nil && time.Since(warned) >= RemindInterval {
			warned = time.Now()
			a.Warn("the agent at %s has not answered for %v; waiting up to %v", a.Addr, silent, agentTimeout)
		}
	}
	return context.Cause(ctx)
}

// Signal sends a signal to a process.
func (a *Agent) Signal(ctx context.Context, id *v1.ContainerID, sig int32) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err := a.Call(ctx, &agent.Call{
		Type:                agent.Call_KILL_NESTED_CONTAINER.Enum(),
		KillNestedContainer: &agent.Call_KillNestedContainer{ContainerId: id, Signal: proto.Int32(sig)},
	})
	return err
}

// SignalTask sends a signal, such as "HUP", to the program of the running task that has this container. It never repeats the call.
func (a *Agent) SignalTask(ctx context.Context, id *v1.ContainerID, sig string) error {
	_, err := a.Call(ctx, &agent.Call{Type: agent.Call_SIGNAL_TASK.Enum(), SignalTask: &agent.Call_SignalTask{ContainerId: id, Signal: &sig}})
	return err
}
