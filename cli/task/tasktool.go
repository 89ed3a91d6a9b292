package task

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/cli/internal/attach"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/tasktool"
)

// toolRun describes one run of package tasktool in a task's container.
type toolRun struct {
	client    *client.Agent
	container *v1.ContainerID
	user      string // empty: the task's
	args      []string
	warn      func(format string, args ...any) // gets what the program reports although it succeeds
}

// errToolEnded is what the streams of the program return after it has ended.
var errToolEnded = errors.New("the connection to the task has ended")

// run starts the program, and calls talk with its streams. The program's input ends when talk returns. If talk fails, the
// program is killed.
func (t toolRun) run(ctx context.Context, talk func(stdout io.Reader, stdin io.Writer) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	environment, err := cmdutil.ParseEnv(tasktool.Environment, nil)
	if err != nil {
		return err
	}
	command := &v1.CommandInfo{
		Shell: new(false), Value: new(tasktool.Path), Arguments: append([]string{tasktool.Path}, t.args...), Environment: environment,
	}
	if t.user != "" {
		command.User = &t.user
	}
	id := attach.NewSessionID(t.container)
	stdout, output := io.Pipe()
	stderr := &lastBytes{}
	var talked chan error // nil unless the program has started
	streamErr := t.client.Stream(ctx, &agent.Call{
		Type:                         agent.Call_LAUNCH_NESTED_CONTAINER_SESSION.Enum(),
		LaunchNestedContainerSession: &agent.Call_LaunchNestedContainerSession{ContainerId: id, Command: command},
	}, output, stderr, func() {
		talked = make(chan error, 1)
		go func() { talked <- t.converse(ctx, cancel, id, stdout, talk) }()
	})
	output.CloseWithError(errToolEnded)
	switch {
	case streamErr != nil && ctx.Err() != nil:
		err = context.Cause(ctx)
	case streamErr != nil:
		err = streamErr
	default:
		err = t.outcome(context.WithoutCancel(ctx), id, stderr)
	}
	cancel(errToolEnded)
	if talked != nil {
		talkErr := <-talked
		// If talk has failed by itself, that is why the program was killed, even if the program's output has ended first.
		isCause := talkErr != nil && !errors.Is(talkErr, errToolEnded) && errors.Is(err, errToolEnded)
		if err == nil || isCause {
			return talkErr
		}
	}
	return err
}

// converse connects the program's input, and runs talk. It calls abort if the program must be killed.
func (t toolRun) converse(
	ctx context.Context, abort context.CancelCauseFunc, id *v1.ContainerID, stdout *io.PipeReader, talk func(io.Reader, io.Writer) error,
) error {
	defer stdout.Close() // further output ends the session
	in, err := t.client.AttachInput(ctx, id, func(err error) {
		// Other failures of the input mean that the program has ended, or show in its output too.
		if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.Status/100 == 4 {
			abort(err)
		}
	})
	if err == nil {
		err = talk(stdout, toolInput{in})
	} else {
		err = errToolEnded
	}
	switch {
	case err == nil:
		in.SendEOF()
	case !errors.Is(err, errToolEnded):
		abort(err)
	default: // the program's own message explains more, if it comes
		time.AfterFunc(liveness.CallTimeout, func() { abort(err) })
	}
	return err
}

// outcome returns the error of a program whose output has ended.
func (t toolRun) outcome(ctx context.Context, id *v1.ContainerID, stderr *lastBytes) error {
	code, err := t.client.Wait(ctx, id)
	var lines []string
	for line := range strings.Lines(string(stderr.text)) {
		lines = append(lines, output.OneLine(line))
	}
	if err == nil && code == 1 && len(lines) > 0 {
		lines, err = lines[:len(lines)-1], errors.New("in the task: "+lines[len(lines)-1])
	} else if err == nil && code != 0 {
		err = fmt.Errorf("%w with exit code %d: the task has ended, or has too little memory or too few processes left", errToolEnded, code)
	}
	for _, line := range lines {
		t.warn("%s", line)
	}
	return err
}

// toolInput is the input of the program.
type toolInput struct{ in *client.Input }

func (w toolInput) Write(p []byte) (int, error) {
	if len(p) == 0 { // it would end the input
		return 0, nil
	}
	if _, err := w.in.Write(p); err != nil {
		return 0, errToolEnded
	}
	return len(p), nil
}

// lastBytes keeps the last 16 KiB that were written to it.
type lastBytes struct{ text []byte }

func (b *lastBytes) Write(p []byte) (int, error) {
	b.text = append(b.text, p...)
	b.text = bytes.Clone(b.text[max(0, len(b.text)-16<<10):])
	return len(p), nil
}
