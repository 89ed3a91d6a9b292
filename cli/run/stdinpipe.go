package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/cli/internal/attach"
)

// This file implements `mezzo run -i` without --tty. In the Mesos API, a task has a stdin only if
// it has a terminal, and a terminal is unsuitable for piping data because it treats Ctrl-D as EOF
// and merges stdout and stderr. The task's command therefore reads from a named pipe in its
// sandbox, and a second process in its container copies the local stdin into that pipe. The image
// must contain sh, mkfifo and cat.
//
// The second process dies with the agent or the connection, and the command must not take that for
// the end of its input. So a `cat` in the task keeps the pipe open for writing, until the second
// process opens and closes another pipe.

const (
	dataPipe = `"$MESOS_SANDBOX/.stdin"`
	endPipe  = `"$MESOS_SANDBOX/.stdin-end"`
	// readPipe is the script that wraps the task's command ("$0" "$@").
	readPipe = `mkfifo -m 600 ` + endPipe + ` ` + dataPipe + ` && exec <` + dataPipe +
		` && (cat ` + endPipe + ` &) >` + dataPipe + ` && exec "$0" "$@"`
	// fillPipe is the script of the second process. It prints a line when it has finished copying.
	fillPipe = `until [ -p ` + dataPipe + ` ]; do sleep 0.1; done; cat >` + dataPipe + `; echo; ` +
		`rm -f ` + dataPipe + ` ` + endPipe + ` >` + endPipe
)

// stdinWrapper returns the words to put before the task's command line so that it reads from the
// pipe. It returns nil if the task needs no pipe.
func (s *taskSpec) stdinWrapper() []string {
	if !s.interactive || s.tty {
		return nil
	}
	return []string{"sh", "-c", readPipe}
}

// feedStdin copies the local stdin to the task until EOF or until the task exits. If the connection
// breaks, it kills the task, which would otherwise wait for the rest forever.
func (c *console) feedStdin(ctx context.Context, m *runTask) {
	ctx, cancel := m.drainContext(ctx) // ends shortly after the task does
	defer cancel()
	err := c.copyInput(ctx, m)
	if err == nil {
		return
	}
	select {
	case <-m.ended: // the input failed because the task ended
	case <-ctx.Done():
	case <-time.After(statusTimeout):
		c.fail(fmt.Errorf("send stdin to task %s: %w", m.id, err))
	}
}

// statusTimeout is how long feedStdin waits after an error for a terminal status update, which would
// show that the task has simply exited.
const statusTimeout = 5 * time.Second

// copyInput runs the script fillPipe in the container of task m. Once the agent has accepted the
// call, the local stdin is forwarded to the script.
func (c *console) copyInput(ctx context.Context, m *runTask) error {
	a, err := c.agentOf(ctx, m)
	if err != nil {
		return err
	}
	to := c.op.AgentClient(a)
	id := attach.NewSessionID(m.container.Load())
	s := attach.New(c.d, to, id, nil /* cancel */)
	defer s.End()
	var finished writeFlag
	err = to.Stream(ctx, &agent.Call{
		Type: agent.Call_LAUNCH_NESTED_CONTAINER_SESSION.Enum(),
		LaunchNestedContainerSession: &agent.Call_LaunchNestedContainerSession{
			ContainerId: id,
			Command:     &v1.CommandInfo{Shell: proto.Bool(false), Value: proto.String("sh"), Arguments: []string{"sh", "-c", fillPipe}},
		},
	}, &finished, io.Discard, func() { s.Connect(ctx, true /* interactive */, nil /* keyboard */) })
	if err == nil && !finished {
		return errors.New("the process that copies it was killed")
	}
	return err
}

// writeFlag is a writer that only records whether it was written to.
type writeFlag bool

func (w *writeFlag) Write(b []byte) (int, error) {
	*w = *w || len(b) > 0
	return len(b), nil
}
