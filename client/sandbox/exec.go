package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/web"
	"mezzo/client"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/taskstream"
)

// The errors of a command that has started, and whose outcome is unknown.
var (
	ErrCommandLost = failure.Failed.Errorf("the agent has killed the command, because the agent has restarted, " +
		"has not heard from this client, " +
		"or your login has ended; its input or output is incomplete")
	ErrExitLost = failure.Uncertain.Errorf("the agent lost the command's exit status, because the task, its shim or containerd has ended; " +
		"its input or output may be incomplete")
)

// Exec runs a command in a running container, and returns its exit code as a shell reports it. It uses s as Copy does, but needs no
// Framework, Task and Key. It succeeds only if all output has reached the writers. Otherwise the agent kills the command, which never
// sees an end of its input that Stdin has not returned.
//
// Unlike Copy, Exec gives up after the time for which the agent waits for its client: see taskstream.PatienceAfter.
//
// Errors: ErrCommandLost; ErrExitLost; those of Copy, except for ErrStreamLost.
func (s *Stream) Exec(ctx context.Context, command *agent.Call_LaunchNestedContainerSession) (code int, _ error) {
	s.Key, _ = NewStreamKey()
	s.isCommand = true
	if err := s.launch(ctx, command); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer s.limitOutages(cancel)()
	switch err := s.Copy(ctx); {
	case errors.Is(err, ErrStreamLost):
		return 0, ErrCommandLost
	case err != nil:
		return 0, err
	case len(s.exit) != 1:
		return 0, ErrExitLost
	}
	return int(s.exit[0]), nil
}

// launch starts the command. It never repeats its request, so the command runs at most once.
func (s *Stream) launch(ctx context.Context, command *agent.Call_LaunchNestedContainerSession) error {
	body, err := codec.Protobuf.Marshal(&agent.Call{
		Type: agent.Call_LAUNCH_NESTED_CONTAINER_SESSION.Enum(), LaunchNestedContainerSession: command,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, taskstream.Patience, fmt.Errorf("%w within %v", liveness.ErrSilent, taskstream.Patience))
	defer cancel()
	resp, err := httpcall.Send(ctx, s.HTTP, "http://"+s.Agent, httpcall.Request{
		Path: web.ExecPath, Query: url.Values{"input": {strconv.FormatBool(s.Stdin != nil)}}, Body: body,
		Header: http.Header{"Content-Type": {codec.Protobuf.ContentType()}, web.StreamKeyHeader: {s.Key}},
	})
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// limitOutages extends s.AfterAttempt, so that it calls giveUp once the agent has killed the command, or refuses this client.
func (s *Stream) limitOutages(giveUp func(error)) (stop func()) {
	var outage *time.Timer // nil while the stream is connected
	stop = func() {
		if outage != nil {
			outage.Stop()
			outage = nil
		}
	}
	report := s.AfterAttempt
	s.AfterAttempt = func(ctx context.Context, err error) {
		switch status := client.StatusOf(err); {
		case err == nil:
			stop()
		case status == http.StatusUnauthorized || status == http.StatusForbidden:
			giveUp(failure.Unauthenticated.Errorf("your login has ended, so the agent kills the command"))
		case outage == nil:
			patience := taskstream.PatienceAfter(err)
			outage = time.AfterFunc(patience, func() {
				select {
				case <-s.pipe.Received(): // only the writers are slow
				default:
					giveUp(failure.Unavailable.Errorf("the agent can't be reached for %v, so it kills the command", patience))
				}
			})
		}
		if report != nil {
			report(ctx, err)
		}
	}
	return stop
}
