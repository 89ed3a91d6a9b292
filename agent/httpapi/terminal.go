package httpapi

import (
	"context"
	"errors"

	"mezzo/agent/nested"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
	"mezzo/internal/errs"
)

// keyboard receives the input of ATTACH_CONTAINER_INPUT: it is a session, or the terminal of a
// container's own process.
type keyboard interface {
	// Input writes data; empty data is the end of the input.
	//
	// Errors: errs.Conflict once the process has ended.
	Input(data []byte) error
	Resize(ctx context.Context, w containerizer.Window) error
	// Done is closed at the end of the process.
	Done() <-chan struct{}
}

// findKeyboard returns the session with this ID, or else opens the terminal of the container with this ID. The
// terminal is closed when ctx ends.
func (s *containerCalls) findKeyboard(ctx context.Context, id *v1.ContainerID) (keyboard, error) {
	live, err := s.sessions.Find(nested.Path(id))
	if !errors.Is(err, errs.NotFound) {
		return live, err
	}
	snap, err := s.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	of, err := snap.findProcess(id)
	if err != nil {
		return nil, err
	}
	return openTerminal(ctx, s.terminals, of.id)
}

// Processes gives access to the processes in containers. *containerizer.Containerizer implements it.
type Processes interface {
	// Exec starts an extra process in a container that runs.
	Exec(ctx context.Context, id ids.ContainerID, s containerizer.ExecSpec, io containerizer.Streams) (containerizer.Process, error)
	// Terminal opens the terminal of a container that was launched with one.
	Terminal(ctx context.Context, id ids.ContainerID) (containerizer.Terminal, error)
	Wait(ctx context.Context, id ids.ContainerID) (containerizer.Termination, error)
}

// taskTerminal is the terminal of a container's own process.
type taskTerminal struct {
	containerizer.Terminal
	done chan struct{}
}

// openTerminal opens a container's terminal, and closes it when the container or ctx ends.
func openTerminal(ctx context.Context, all Processes, id ids.ContainerID) (*taskTerminal, error) {
	t, err := all.Terminal(ctx, id)
	if err != nil {
		return nil, err
	}
	k := &taskTerminal{t, make(chan struct{})}
	go func() {
		_, _ = all.Wait(ctx, id) // also after an error there is nothing to type into
		close(k.done)
		_ = t.Close() // ends a Write that waits
	}()
	return k, nil
}

// Input writes data to the terminal. Empty data, which marks the end of the input, does not close the terminal: as
// in Mesos, a client sends Ctrl-D to end the program's input.
func (t *taskTerminal) Input(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	_, err := t.Write(data)
	return err
}

func (t *taskTerminal) Done() <-chan struct{} { return t.done }
