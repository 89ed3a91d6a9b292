package containerizer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/errdefs/pkg/errgrpc"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
)

// inputFIFOPath returns the path of the named pipe that carries the input of a container's
// terminal. It depends on the ID only, so that the next agent process finds it.
func (e *containerdEngine) inputFIFOPath(id ids.ContainerID) string {
	return filepath.Join(e.cfg.StateDir, terminalsDir, string(id))
}

// createInputFIFO creates the named pipe for a container's terminal input, replacing any left over
// from an earlier launch.
func (e *containerdEngine) createInputFIFO(id ids.ContainerID) (path string, err error) {
	path = e.inputFIFOPath(id)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	if err := e.removeInputFIFO(id); err != nil {
		return "", err
	}
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		return "", fmt.Errorf("create FIFO %s: %w", path, err)
	}
	return path, nil
}

func (e *containerdEngine) removeInputFIFO(id ids.ContainerID) error {
	if err := os.Remove(e.inputFIFOPath(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove pipe: %w", err)
	}
	return nil
}

// terminal implements engine by opening the write end of the input FIFO. The shim reads the other
// end and forwards the data to the container's terminal.
func (e *containerdEngine) terminal(_ context.Context, id ids.ContainerID) (Terminal, error) {
	// With O_NONBLOCK, the call fails with ENXIO if the shim no longer reads, instead of waiting for
	// a reader.
	f, err := os.OpenFile(e.inputFIFOPath(id), os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, syscall.ENXIO) || errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the container has exited: %w", errs.Conflict)
	}
	if err != nil {
		return nil, err
	}
	return terminalInput{f, func(ctx context.Context, w Window) error { return e.resizeTerminal(ctx, id, "", w) }}, nil
}

// resizeTerminal resizes the terminal of the extra process execID or, if execID is empty, that of
// the container's first process.
func (e *containerdEngine) resizeTerminal(ctx context.Context, id ids.ContainerID, execID string, w Window) error {
	_, err := e.client.TaskService().ResizePty(e.context(ctx), &tasks.ResizePtyRequest{
		ContainerID: string(id), ExecID: execID, Width: uint32(w.Columns), Height: uint32(w.Rows),
	})
	if err != nil {
		return fmt.Errorf("resize terminal: %w", classify(errgrpc.ToNative(err)))
	}
	return nil
}
