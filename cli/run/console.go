package run

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/attach"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
	"mezzo/client/sandbox"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// console connects the streams of `mezzo run` to its tasks, and prints what happens to them. It is safe for concurrent use.
type console struct {
	d  cmdutil.Deps
	op *cmdutil.Operator // prints no progress, because the run reports outages itself

	json, quiet           bool // print JSON; print only problems
	interactive, terminal bool // stdin goes to the task; the task has a terminal
	labelled              bool // each line of output begins with the name of its task

	streamKey string // the secret of the tasks' streams; set before they are submitted

	failures chan error  // gets the first error in copying output or input; the run must then kill its tasks
	outputMu sync.Mutex  // held while a labelled line is written
	attached atomic.Bool // the keyboard is connected to the task's terminal, so print no progress
}

// fail reports an error to c.failures, unless another one waits there.
func (c *console) fail(err error) {
	select {
	case c.failures <- err:
	default:
	}
}

// copyOutput starts a goroutine that connects m to the streams of this command. If any byte is lost, the run fails. The goroutine
// closes m.outputCopied when it is done.
func (c *console) copyOutput(ctx context.Context, m *runTask) {
	go func() {
		defer close(m.outputCopied)
		err := c.copyStream(ctx, m)
		if writeErr, ok := errors.AsType[*sandbox.WriteError](err); ok {
			c.fail(writeErr)
		} else if err != nil && ctx.Err() == nil {
			what := "output"
			if c.interactive {
				what = "input or output"
			}
			c.fail(failure.Failed.Errorf("the %s of task %s is incomplete: %s; `mezzo logs %[2]s` shows what its log has kept",
				what, m.id, errs.Text(err)))
		}
	}()
}

// copyStream copies the input and output of m until m has ended. In a task group or a gang, it prefixes each line with the task's name.
func (c *console) copyStream(ctx context.Context, m *runTask) error {
	ctx, cancel := m.drainContext(ctx)
	defer cancel()
	a, err := c.agentOf(ctx, m)
	if err != nil {
		return err
	}
	s := &sandbox.Stream{
		HTTP: c.op.AgentHTTP(a), Agent: a.Address, Framework: m.framework, Task: m.id, Key: c.streamKey,
		Stdout: m.output(c.d.Stdout), Stderr: m.output(c.d.Stderr), Answered: func() { m.steps.Add(1) },
	}
	s.AfterAttempt = resolve.AfterAttempt(&s.Agent, c.op, m.agent, c.warn)
	if c.interactive {
		s.Stdin = attach.Stdin(c.d)
	}
	if c.interactive && c.terminal { // Without --stdin, the local terminal stays as it is, so that Ctrl-C interrupts this command.
		restore := func() {}
		defer func() { restore() }()
		s.Connected = func() {
			c.attached.Store(true) // turns off progress messages
			restore = attach.TakeKeyboard(c.d.Keyboard, s)
		}
	}
	if !c.labelled {
		return s.Copy(ctx)
	}
	stdout := output.LabelledLines(m.name, &c.outputMu, c.d.Stdout)
	stderr := output.LabelledLines(m.name, &c.outputMu, c.d.Stderr)
	s.Stdout, s.Stderr = m.output(stdout), m.output(stderr)
	err = s.Copy(ctx)
	if ctx.Err() != nil && m.writes.Load() > 0 { // the writers are still in use
		return err
	}
	return errors.Join(err, stdout.Flush(), stderr.Flush())
}

// agentOf returns the agent on which m runs, or ran. It waits for the end of a failover.
func (c *console) agentOf(ctx context.Context, m *runTask) (*views.Agent, error) {
	retry := liveness.NewRetry(backoff.Cluster)
	notice := cmdutil.RemindAfter(cmdutil.ElectionTime, c.warn)
	for {
		a, err := resolve.RegisteredAgent(ctx, c.op, m.agent)
		if !client.IsTransient(err) || pause.For(ctx, retry.Next()) != nil {
			return a, err
		}
		notice.Remind("can't read the output of task %s; retrying: %v", m.id, err)
	}
}

// printStatus prints a status update as text.
func (c *console) printStatus(s *v1.TaskStatus) {
	text := ""
	if s.GetMessage() != "" {
		text = ": " + output.OneLine(s.GetMessage())
	}
	print := c.progress
	if isProblem(s) {
		print = c.warn
	}
	print("task %s: %s%s%s", s.GetTaskId().GetValue(), output.StateName(s.GetState()), output.HealthSuffix(s), text)
}

// progress prints a progress message, except with --quiet, -o json, or once the keyboard is connected to the
// task's terminal.
func (c *console) progress(format string, args ...any) {
	if !c.quiet && !c.json && !c.attached.Load() {
		c.warn(format, args...)
	}
}

// warn prints a message even with --quiet. With -o json, where each line of stderr is an object, it
// prints {"warning": message}.
func (c *console) warn(format string, args ...any) {
	if !c.json {
		fmt.Fprintf(c.d.Stderr, "mezzo: "+format+"\n", args...)
		return
	}
	_ = json.NewEncoder(c.d.Stderr).Encode(map[string]string{"warning": fmt.Sprintf(format, args...)}) // nowhere to report an error
}
