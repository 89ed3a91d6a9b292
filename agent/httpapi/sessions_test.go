package httpapi

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"mezzo/agent/session"
	"mezzo/api/errs"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/containerizer"
)

// exitedProcess is a process that has already exited.
type exitedProcess struct{ containerizer.Process }

func (exitedProcess) Wait(context.Context) (int, bool, error) { return 0, false, nil }
func (exitedProcess) Close(context.Context) error             { return nil }

// TestSessionNeedsItsParent checks that a session, an extra process in a task's container, is found
// only by an ID that has this container as its parent. The flat ID "<container>.<session>" must not
// find it. Calls are authorized against the outermost container in their ID, so the flat ID would
// bypass the check against the task's owner.
func TestSessionNeedsItsParent(t *testing.T) {
	s := newTestServer(t)
	snap, err := s.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	run := func(context.Context, ids.ContainerID, containerizer.ExecSpec, containerizer.Streams) (containerizer.Process, error) {
		return exitedProcess{}, nil
	}
	calls := &containerCalls{snapshot: s.Snapshot, sessions: session.New(run), log: s.Log}
	tasks := snap.Frameworks[0].Tasks
	parent := tasks[len(tasks)-1].Container // the last task of newTestServer is the running one
	id := &v1.ContainerID{Value: new("shell"), Parent: parent.Proto()}
	r := httptest.NewRequest(http.MethodPost, "/api/v1", nil)
	launch := &agent.Call_LaunchNestedContainerSession{ContainerId: id, Command: &v1.CommandInfo{Value: new("sh")}}
	if err := calls.launchSession(httptest.NewRecorder(), r, launch); err != nil {
		t.Fatal(err)
	}

	// The session has exited, but its real ID finds it until it is removed.
	parentless := (parent + ".shell").Proto()
	for id, want := range map[*v1.ContainerID]error{id: nil, parentless: errs.NotFound} {
		_, inputErr := calls.findInputSink(t.Context(), id)
		_, waitErr := calls.waitSession(t.Context(), id)
		outputErr := calls.attachOutput(httptest.NewRecorder(), r, &agent.Call_AttachContainerOutput{ContainerId: id})
		if !errors.Is(inputErr, want) || !errors.Is(waitErr, want) || !errors.Is(outputErr, want) {
			t.Errorf("%v: input: %v, wait: %v, output: %v; want %v", id, inputErr, waitErr, outputErr, want)
		}
	}
}
