package cli

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
)

// Tasks of the Mesos API have no stdin unless they have a terminal. That does not suit
// data: it ends at a Ctrl-D and mixes stdout with stderr. So `mezzo run -i` makes the
// task's command read a named pipe in its sandbox, and a second process beside it
// copies this stdin into that pipe. The image has to have sh, mkfifo and cat.

const (
	// readPipe runs "$0" with its arguments.
	readPipe = `mkfifo -m 600 "$MESOS_SANDBOX/.stdin" && exec "$0" "$@" < "$MESOS_SANDBOX/.stdin"`
	// fillPipe waits until the pipe exists.
	fillPipe = `until [ -p "$MESOS_SANDBOX/.stdin" ]; do sleep 0.1; done; cat > "$MESOS_SANDBOX/.stdin"; rm -f "$MESOS_SANDBOX/.stdin"`
)

// fromPipe returns the command line that runs command with stdin from the pipe.
func fromPipe(command []string) []string {
	return append([]string{"sh", "-c", readPipe}, command...)
}

// feed copies this process's stdin to the task until one of them ends. If the connection
// breaks, it kills the task, which would otherwise take that for the end of the data.
func (f *runFramework) feed(ctx context.Context, m *member) {
	ctx, cancel := m.whileDraining(ctx)
	defer cancel()
	err := f.copyInput(ctx, m)
	if err == nil {
		return
	}
	select {
	case <-m.ended: // then the input failed because the task ended
	case <-ctx.Done():
	case <-time.After(endNotice):
		f.giveUp(ctx, fmt.Errorf("send stdin to task %s: %w", m.id(), err))
	}
}

// endNotice is how long the status update may take after a task's processes have ended.
const endNotice = 5 * time.Second

func (f *runFramework) copyInput(ctx context.Context, m *member) error {
	a, err := f.agentOf(ctx, m)
	if err != nil {
		return err
	}
	calls := &agentCalls{http: f.d.HTTP, addr: agentAddress(a)}
	id := newSessionID(m.container)
	s := &sideProcess{d: f.d, calls: calls, id: id, stop: make(chan struct{})}
	defer s.end()
	return calls.stream(ctx, &agent.Call{
		Type: agent.Call_LAUNCH_NESTED_CONTAINER_SESSION.Enum(),
		LaunchNestedContainerSession: &agent.Call_LaunchNestedContainerSession{
			ContainerId: id,
			Command:     &v1.CommandInfo{Shell: proto.Bool(false), Value: proto.String("sh"), Arguments: []string{"sh", "-c", fillPipe}},
		},
	}, io.Discard, io.Discard, func() { s.connect(ctx, true, nil) })
}

// newSessionID returns an ID for a container nested in parent.
func newSessionID(parent *v1.ContainerID) *v1.ContainerID {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails: crypto/rand
	return &v1.ContainerID{Value: proto.String(hex.EncodeToString(b[:])), Parent: parent}
}
