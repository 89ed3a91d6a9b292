package containerizer

// An extra process sees the end of its input only after its caller's io.EOF. Its stdin is a pipe with three writers: the agent, the shim
// and its own init. Only closeInput closes them all, so the death of the agent, of the shim or of both does not end the input.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// holdInput asks the init of a process that has not started to keep stdin open. If an earlier release has launched the container,
// holdInput first gives it the present init.
func (p *containerdProcess) holdInput(spec *specs.Process) error {
	err := p.e.cfg.initDir(p.container).upgrade(spec)
	if err == nil {
		_, err = p.lifeline.Write([]byte{0})
	}
	p.holdsInput = err == nil
	return err
}

// openStdin returns a write end of the pipe that is the stdin of an init, or nil if there is none, as after its exit.
//
// The agent writes the input there itself. If it went through the shim, the agent could not know when the last byte has arrived, and
// the shim could still die with some of it after closeInput.
func openStdin(pid uint32) *os.File {
	// The container controls its processes, so look at the file before opening it.
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/fd/0", pid), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	var fs unix.Statfs_t
	if unix.Fstatfs(fd, &fs) != nil || fs.Type != unix.PIPEFS_MAGIC {
		return nil
	}
	pipe, _ := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_WRONLY|unix.O_NONBLOCK, 0) // nil if it has no reader left
	return pipe
}

// inputReader is what containerd's client copies to the named pipe of the shim. If the process has p.stdin, Read copies all input
// there instead, and leaves nothing for the shim.
type inputReader struct {
	from io.Reader
	p    *containerdProcess
}

func (r inputReader) Read(b []byte) (n int, err error) {
	select {
	case <-r.p.started:
	case <-r.p.removedCh:
		return 0, io.ErrClosedPipe
	}
	if r.p.stdin == nil {
		n, err = r.from.Read(b)
	} else if _, err = io.CopyBuffer(struct{ io.Writer }{r.p.stdin}, struct{ io.Reader }{r.from}, b); err == nil {
		err = io.EOF
	}
	if errors.Is(err, io.EOF) {
		go r.p.closeInput()
	}
	return n, err
}

// closeTimeout bounds how long closeInput tries to reach the shim.
const closeTimeout = 10 * time.Second

// closeInput lets the process see the end of its input.
func (p *containerdProcess) closeInput() {
	_ = p.stdin.Close() // it may be nil
	if p.holdsInput {
		_, _ = p.lifeline.Write([]byte{0}) // this fails only if the process is being killed
	}
	ctx, cancel := context.WithTimeout(p.e.context(context.Background()), closeTimeout)
	defer cancel()
	for {
		_, err := p.e.client.TaskService().CloseIO(ctx, &tasks.CloseIORequest{
			ContainerID: string(p.container), ExecID: p.id, Stdin: true,
		})
		if err == nil {
			return
		}
		select {
		case <-p.removedCh:
			return
		case <-ctx.Done():
			return
		case <-time.After(retryMin):
		}
	}
}
