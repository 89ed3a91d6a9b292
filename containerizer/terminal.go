package containerizer

import (
	"context"
	"fmt"
	"os"

	"mezzo/api/ids"
	"mezzo/internal/errs"
)

// Terminal is the input and the size of a container's terminal (Spec.TTY). Its output is in the sandbox's
// stdout, as that of every container.
type Terminal interface {
	// Write sends b as input. It blocks while the container does not read.
	//
	// Errors: errs.Conflict if the container has ended or Close was called.
	Write(b []byte) (int, error)
	// Resize sets the size of the window. The processes receive SIGWINCH.
	Resize(ctx context.Context, w Window) error
	// Close ends a blocked Write. The terminal stays open for others.
	Close() error
}

// Terminal opens the terminal of a running container. Several callers may have it open; their
// input is mixed in the order of their writes.
//
// Errors: errs.NotFound if there is no such container, errs.Conflict if it does not run,
// errs.Unsupported if it has no terminal.
func (c *Containerizer) Terminal(ctx context.Context, id ids.ContainerID) (Terminal, error) {
	rec, err := c.engine.find(ctx, id)
	if err == nil && rec.state != running {
		err = fmt.Errorf("the container does not run: %w", errs.Conflict)
	}
	if err == nil && rec.labels[labelTerminal] == "" {
		err = fmt.Errorf("the container has none and reads no input, launch it with container.tty_info: %w", errs.Unsupported)
	}
	if err != nil {
		return nil, fmt.Errorf("terminal of container %s: %w", id, err)
	}
	t, err := c.engine.terminal(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("terminal of container %s: %w", id, err)
	}
	return &terminal{t}, nil
}

// terminal checks sizes before the engine gets them.
type terminal struct{ Terminal }

func (t *terminal) Resize(ctx context.Context, w Window) error {
	if err := w.validate(); err != nil {
		return err
	}
	return t.Terminal.Resize(ctx, w)
}

// keyboard is the writing end of the pipe whose data the shim passes to a container's terminal. The shim has
// a writing end open as well, so the input does not end when the agent dies.
type keyboard struct {
	*os.File
	resize func(ctx context.Context, w Window) error // resizes the terminal
}

func (k keyboard) Write(b []byte) (int, error) {
	n, err := k.File.Write(b)
	if err != nil {
		return n, fmt.Errorf("write to a terminal: %w: %w", err, errs.Conflict)
	}
	return n, nil
}

func (k keyboard) Resize(ctx context.Context, w Window) error { return k.resize(ctx, w) }
