package containerizer

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"mezzo/api/mesos/ids"
)

// WriteLog adds a line to the log of a running container, as if its first process had printed it. The shim then stores, times and
// rotates the line like all other output. The line must be shorter than 4 KiB, so that a pipe takes it whole. WriteLog never waits: it
// fails if the container's output is backed up.
//
// Errors: those of PID.
func (c *Containerizer) WriteLog(ctx context.Context, id ids.ContainerID, line string) error {
	pid, err := c.PID(ctx, id)
	if err != nil {
		return err
	}
	pinned, err := pinOutput(pid, unix.Stderr)
	if err != nil { // Without an init, the program may have sent its stderr to a file.
		pinned, err = pinOutput(pid, unix.Stdout)
	}
	if err != nil {
		return fmt.Errorf("find the output of container %s: %w", id, err)
	}
	defer unix.Close(pinned)
	if again, err := c.PID(ctx, id); err != nil || again != pid { // Another process may have got that ID meanwhile.
		return cmp.Or(err, fmt.Errorf("container %s has another process now", id))
	}
	out, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", pinned), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err == nil {
		_, err = unix.Write(out, []byte(line+"\n"))
		err = errors.Join(err, unix.Close(out))
	}
	if err != nil {
		return fmt.Errorf("write to the log of container %s: %w", id, err)
	}
	return nil
}

// pinOutput returns an O_PATH descriptor of a process's stdout or stderr. The container decides what these are, and the agent is root,
// so pinOutput accepts only an anonymous pipe or a terminal.
func pinOutput(pid uint32, stream int) (int, error) {
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/fd/%d", pid, stream), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	var fs unix.Statfs_t
	if unix.Fstatfs(fd, &fs) != nil || fs.Type != unix.PIPEFS_MAGIC && fs.Type != unix.DEVPTS_SUPER_MAGIC {
		return -1, errors.Join(errors.New("it is neither a pipe nor a terminal"), unix.Close(fd))
	}
	return fd, nil
}
