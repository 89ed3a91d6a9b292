package run

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1/agent"
	"mezzo/api/services/spec"
	"mezzo/cli/internal/attach"
	"mezzo/cli/internal/cmdutil"
)

// replayBytes limits how much earlier output the agent replays when a terminal attaches. The task
// starts first, so without a replay the user would miss its prompt or first screen.
const replayBytes = 1 << 20

// checkTerminal validates --stdin (s.interactive) and --tty of `mezzo run`. With --tty, it also sets the task's TERM
// and window size to match the local terminal. A detached task gets an 80x24 terminal that receives
// no input, which keeps a shell from exiting.
func (s *runSpec) checkTerminal(d cmdutil.Deps) error {
	switch {
	case !s.tty && s.interactive && s.detach:
		return errors.New("--stdin can't be combined with --detach: nothing would read your stdin")
	case !s.tty: // no terminal to set up
	case s.detach:
		s.window = &spec.Terminal{Columns: 80, Rows: 24}
	case d.Keyboard == nil:
		return errors.New("--tty: this is not a terminal; leave --tty out")
	default:
		s.window = &spec.Terminal{}
		s.window.Columns, s.window.Rows = d.Keyboard.Size()
	}
	if s.tty {
		// TERM goes first, so that --env can override it.
		s.env = append([]string{attach.TerminalType(d)}, s.env...)
	}
	return nil
}

// errNotAttached means that the task's terminal could not be attached. Usually the task has
// ended, and its output is in the sandbox.
var errNotAttached = errors.New("not attached")

// attachTerminal connects the local terminal to the task's terminal until the task ends.
func (c *console) attachTerminal(ctx context.Context, m *runTask) error {
	ctx, cancel := m.drainContext(ctx)
	defer cancel()
	a, err := c.agentOf(ctx, m)
	if err != nil {
		return err
	}
	container := m.container.Load()
	if container == nil { // no status update has named the container
		return errNotAttached
	}
	to := c.op.AgentClient(a)
	to.Warn = c.warn
	s := attach.New(c.d, to, container, nil /* cancel */)
	defer s.End()
	attached := false
	err = to.Stream(ctx, &agent.Call{
		Type:                  agent.Call_ATTACH_CONTAINER_OUTPUT.Enum(),
		AttachContainerOutput: &agent.Call_AttachContainerOutput{ContainerId: container, TailBytes: proto.Uint64(replayBytes)},
	}, m.output(c.d.Stdout), m.output(c.d.Stderr), func() {
		// The agent has accepted the call. With --stdin, switch the local terminal to raw mode and
		// forward every key. Without it, leave the terminal alone, so that Ctrl-C interrupts mezzo.
		attached = true
		if c.interactive {
			c.attached.Store(true) // turns off progress messages
			s.Connect(ctx, true /* interactive */, c.d.Keyboard)
		}
	})
	if !attached {
		return errNotAttached
	}
	return err
}
