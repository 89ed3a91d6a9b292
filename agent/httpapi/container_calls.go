package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"syscall"

	"github.com/moby/sys/signal"
	"google.golang.org/protobuf/proto"

	"mezzo/agent/core"
	"mezzo/agent/core/nested"
	"mezzo/agent/httpapi/session"
	"mezzo/agent/sandbox/follow"
	"mezzo/api/errs"
	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/wire/grant"
	"mezzo/containerizer"
)

// containerCalls handles the operator API calls for nested containers, standalone containers and
// sessions. A session is an extra process in an existing container, as with "docker exec".
//
// The API presents a session as a nested container, but the core does not know about sessions. WAIT,
// KILL and REMOVE therefore look up an ID both in the core and among the sessions.
type containerCalls struct {
	core      Core
	snapshot  func(context.Context) (*Snapshot, error)
	viewOf    func(context.Context, ids.ContainerID) (*core.View, error) // see Config
	accounts  *accounts                                                  // the Server's
	followers *follow.Hub                                                // see Config
	sessions  *session.Sessions
	terminals Processes                                                  // opens the terminals of containers' first processes
	authorize func(http.ResponseWriter, *http.Request, *agent.Call) bool // false: denied, and the error response is written
	grant     func(context.Context, *agent.Call) (*grant.Grant, error)   // returns what a launch may use
	workDir   string
	log       *slog.Logger
}

// Core submits calls to the agent's state machine (package core). The agent's loop implements it.
type Core interface {
	// Call builds an event with a new CallID, passes it to the core, and waits for the answer with
	// that ID.
	Call(ctx context.Context, event func(core.CallID) core.Event) (core.Answer, error)
}

// answer handles the calls that launch, wait for, kill or remove a container, and returns false for all other
// calls. The older *_NESTED_CONTAINER calls share the code of their *_CONTAINER successors.
func (s *containerCalls) answer(w http.ResponseWriter, r *http.Request, call *agent.Call, out codec.Codec) (handled bool, err error) {
	if lacksParent(call) {
		return true, fmt.Errorf("container_id.parent is missing: %w", errs.Invalid)
	}
	ctx := r.Context()
	switch call.GetType() {
	case agent.Call_LAUNCH_CONTAINER:
		return true, s.launch(w, ctx, call, call.GetLaunchContainer())
	case agent.Call_LAUNCH_NESTED_CONTAINER:
		c := call.GetLaunchNestedContainer()
		return true, s.launch(w, ctx, call, &agent.Call_LaunchContainer{
			ContainerId: c.GetContainerId(), Command: c.GetCommand(), Container: c.GetContainer(),
		})
	case agent.Call_WAIT_CONTAINER:
		end, err := s.wait(ctx, call.GetWaitContainer().GetContainerId())
		if err != nil {
			return true, err
		}
		return true, writeResponse(w, out, &agent.Response{Type: agent.Response_WAIT_CONTAINER.Enum(), WaitContainer: end})
	case agent.Call_WAIT_NESTED_CONTAINER:
		end, err := s.wait(ctx, call.GetWaitNestedContainer().GetContainerId())
		if err != nil {
			return true, err
		}
		nestedEnd := &agent.Response_WaitNestedContainer{ExitStatus: end.ExitStatus, State: end.State, Reason: end.Reason, Message: end.Message}
		return true, writeResponse(w, out, &agent.Response{Type: agent.Response_WAIT_NESTED_CONTAINER.Enum(), WaitNestedContainer: nestedEnd})
	case agent.Call_KILL_CONTAINER:
		return true, s.kill(ctx, call.GetKillContainer().GetContainerId(), call.GetKillContainer().Signal)
	case agent.Call_KILL_NESTED_CONTAINER:
		return true, s.kill(ctx, call.GetKillNestedContainer().GetContainerId(), call.GetKillNestedContainer().Signal)
	case agent.Call_SIGNAL_TASK:
		return true, s.signalTask(ctx, call.GetSignalTask())
	case agent.Call_REMOVE_CONTAINER:
		return true, s.remove(ctx, call.GetRemoveContainer().GetContainerId())
	case agent.Call_REMOVE_NESTED_CONTAINER:
		return true, s.remove(ctx, call.GetRemoveNestedContainer().GetContainerId())
	}
	return false, nil
}

// lacksParent reports whether a *_NESTED_CONTAINER call names a container without a parent. As in Mesos,
// that is invalid: such a container is standalone, and the call would bypass the ACLs for standalone containers.
func lacksParent(call *agent.Call) bool {
	switch call.GetType() {
	case agent.Call_LAUNCH_NESTED_CONTAINER:
		return call.GetLaunchNestedContainer().GetContainerId().GetParent() == nil
	case agent.Call_WAIT_NESTED_CONTAINER:
		return call.GetWaitNestedContainer().GetContainerId().GetParent() == nil
	case agent.Call_KILL_NESTED_CONTAINER:
		return call.GetKillNestedContainer().GetContainerId().GetParent() == nil
	case agent.Call_REMOVE_NESTED_CONTAINER:
		return call.GetRemoveNestedContainer().GetContainerId().GetParent() == nil
	}
	return false
}

// streamHandler returns the handler for a call whose response is a stream, or nil for any other call.
func (s *containerCalls) streamHandler(call *agent.Call) func(http.ResponseWriter, *http.Request) error {
	switch call.GetType() {
	case agent.Call_LAUNCH_NESTED_CONTAINER_SESSION:
		return func(w http.ResponseWriter, r *http.Request) error {
			return s.launchSession(w, r, call)
		}
	case agent.Call_ATTACH_CONTAINER_OUTPUT:
		return func(w http.ResponseWriter, r *http.Request) error {
			return s.attachOutput(w, r, call.GetAttachContainerOutput())
		}
	}
	return nil
}

// launch launches a nested or standalone container. The status is 202 instead of 200 if the
// container already exists.
func (s *containerCalls) launch(w http.ResponseWriter, ctx context.Context, call *agent.Call, c *agent.Call_LaunchContainer) error {
	if _, err := s.sessions.Find(sessionKey(c.GetContainerId())); err == nil {
		return fmt.Errorf("container %q is a session: %w", nested.Path(c.GetContainerId()), errs.Exists)
	}
	g, err := s.grant(ctx, call)
	if err != nil {
		return err
	}
	a, err := s.core.Call(ctx, func(n core.CallID) core.Event { return core.LaunchContainer{Call: n, What: c, Grant: g} })
	if err == nil && a.Existed {
		w.WriteHeader(http.StatusAccepted)
	}
	return err
}

// wait blocks until the container or session exits, and returns how it ended.
func (s *containerCalls) wait(ctx context.Context, id *v1.ContainerID) (*agent.Response_WaitContainer, error) {
	a, err := s.core.Call(ctx, func(n core.CallID) core.Event { return core.WaitContainer{Call: n, ID: id} })
	if end := a.End; err == nil {
		answer := &agent.Response_WaitContainer{ExitStatus: end.Status, Reason: end.Reason}
		if end.Message != "" {
			answer.Message = proto.String(end.Message)
		}
		if end.Reason != nil { // the container exceeded a limit, or never started
			answer.State = v1.TaskState_TASK_FAILED.Enum()
		}
		return answer, nil
	}
	if !errors.Is(err, errs.NotFound) {
		return nil, err
	}
	return s.waitSession(ctx, id)
}

func checkSignal(number syscall.Signal) error {
	if number <= 0 || number > 64 { // 64 is SIGRTMAX on Linux
		return fmt.Errorf("unknown signal %d: %w", int(number), errs.Invalid)
	}
	return nil
}

// signalTask answers SIGNAL_TASK. As in kill, the request stays open until the signal is sent.
func (s *containerCalls) signalTask(ctx context.Context, call *agent.Call_SignalTask) error {
	number, err := signal.ParseSignal(call.GetSignal())
	if err != nil || checkSignal(number) != nil {
		return fmt.Errorf("there is no signal %.40q; use a name such as HUP or USR1: %w", call.GetSignal(), errs.Invalid)
	}
	if number == syscall.SIGTERM {
		number = containerizer.PlainTERM
	}
	_, err = s.core.Call(context.WithoutCancel(ctx), func(n core.CallID) core.Event {
		return core.SignalTask{Call: n, ID: call.GetContainerId(), Signal: int(number)}
	})
	return err
}

// kill signals the first process of a container or a session: SIGKILL unless sig is set.
func (s *containerCalls) kill(ctx context.Context, id *v1.ContainerID, sig *int32) error {
	number := syscall.SIGKILL
	if sig != nil {
		number = syscall.Signal(*sig)
	}
	if err := checkSignal(number); err != nil {
		return err
	}
	// The agent sends the signal even if the caller hangs up, perhaps after a long launch. So the request stays open until then,
	// and keeps counting against the caller's limit.
	counted := context.WithoutCancel(ctx)
	_, err := s.core.Call(counted, func(n core.CallID) core.Event { return core.KillContainer{Call: n, ID: id, Signal: int(number)} })
	if !errors.Is(err, errs.NotFound) {
		return err
	}
	sess, err := s.sessions.Find(sessionKey(id))
	if err != nil {
		return err
	}
	return sess.Signal(ctx, number)
}

// remove removes the session with this ID or, if there is none, the container.
func (s *containerCalls) remove(ctx context.Context, id *v1.ContainerID) error {
	if err := s.sessions.Remove(sessionKey(id)); !errors.Is(err, errs.NotFound) {
		return err
	}
	_, err := s.core.Call(ctx, func(n core.CallID) core.Event { return core.RemoveContainer{Call: n, ID: id} })
	return err
}

// writeResponse writes the response to a call.
func writeResponse(w http.ResponseWriter, out codec.Codec, response *agent.Response) error {
	body, err := out.Marshal(response)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", out.ContentType())
	_, _ = w.Write(body) // the client may be gone
	return nil
}
