package task

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/internal/pause"
	"mezzo/internal/tasktool"
)

// toolRun describes one run of package tasktool in a task's container.
type toolRun struct {
	*session
	warn func(format string, args ...any) // gets what the program reports although it succeeds
	// grace is how long the program may clean up after a failure or an interrupt, which it sees as the end of its input. Set it only
	// for a program that can tell by itself whether its input is complete.
	grace time.Duration
}

// newToolRun finds the running task that ref means, and prepares a run of the program. An empty user is the task's.
func newToolRun(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, ref, user string, args ...string) (*views.Task, toolRun, error) {
	environment, err := cmdutil.ParseEnv(tasktool.Environment, nil)
	if err != nil {
		return nil, toolRun{}, err
	}
	command := &v1.CommandInfo{
		Shell: new(false), Value: new(tasktool.Path), Arguments: append([]string{tasktool.Path}, args...), Environment: environment,
	}
	if user != "" {
		command.User = &user
	}
	task, s, err := newSession(ctx, d, op, ref, command)
	return task, toolRun{session: s, warn: op.Progress}, err
}

// setenv adds a variable to the program's environment.
func (t toolRun) setenv(name, value string) {
	env := t.launch.Command.Environment
	env.Variables = append(env.Variables, &v1.Environment_Variable{Name: &name, Value: &value})
}

// errToolEnded is what the streams of the program return after it has ended.
var errToolEnded = failure.Unavailable.Errorf("the connection to the task has ended")

// run starts the program, and calls talk with its streams. The program's input ends when talk succeeds. If talk fails or ctx ends,
// the program is killed after t.grace.
func (t toolRun) run(ctx context.Context, talk func(stdout io.Reader, stdin io.Writer) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stdout, toStdout := io.Pipe()
	fromStdin, stdin := io.Pipe()
	stderr := &lastBytes{}
	t.stream.Stdin, t.stream.Stdout, t.stream.Stderr = fromStdin, toStdout, stderr
	var talking sync.WaitGroup
	var talkErr error
	t.stream.Connected = func() {
		talking.Go(func() {
			defer stdout.Close() // further output fails the run
			if talkErr = talk(stdout, stdin); talkErr == nil {
				stdin.Close()
			} else {
				cancel(talkErr)
			}
		})
	}
	running, kill := context.WithCancelCause(context.WithoutCancel(ctx))
	defer kill(nil)
	defer context.AfterFunc(ctx, func() {
		if t.grace > 0 {
			stdin.Close()
			_ = pause.For(running, t.grace) // it ends early once the program has
		}
		kill(context.Cause(ctx))
	})()
	code, err := t.stream.Exec(running, t.launch)
	if err == nil {
		err = t.outcome(code, stderr)
	}
	failedFirst := context.Cause(ctx)
	toStdout.CloseWithError(errToolEnded)
	fromStdin.CloseWithError(errToolEnded)
	talking.Wait()
	if err == nil {
		return talkErr
	}
	return cmp.Or(failedFirst, err)
}

// outcome returns the error of a program that has exited.
func (t toolRun) outcome(code int, stderr *lastBytes) (err error) {
	var lines []string
	for line := range strings.Lines(string(stderr.text)) {
		lines = append(lines, output.OneLine(line))
	}
	if reason := tasktool.ReasonOf(code); reason != "" && len(lines) > 0 {
		lines, err = lines[:len(lines)-1], reason.Errorf("in the task: %s", lines[len(lines)-1])
	} else if code != 0 {
		err = fmt.Errorf("%w with exit code %d: the task has ended, or has too little memory or too few processes left", errToolEnded, code)
	}
	for _, line := range lines {
		t.warn("%s", line)
	}
	return err
}

// lastBytes keeps the last 16 KiB that were written to it.
type lastBytes struct{ text []byte }

func (b *lastBytes) Write(p []byte) (int, error) {
	b.text = append(b.text, p...)
	b.text = bytes.Clone(b.text[max(0, len(b.text)-16<<10):])
	return len(p), nil
}
