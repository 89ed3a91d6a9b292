package containerizer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"mezzo/api/mesos/ids"
	"mezzo/internal/atomicfile"
)

// marks is the path of a directory with one marker file per container. The file records how far the
// container's start got, so that a restarted agent never runs a command twice (see the package
// comment). The file outlives containerd's record of the container. There are four states:
//
//	no file          the start was never requested, so the container may be recreated
//	"2050:1311:14…"  the start may have been requested; the content is a fingerprint of the waiting process
//	"surely"         the command has begun, or must be taken for begun
//	"halted"         the process was suspended before the command began, so the container may be recreated
//
// The files are not fsynced, because the processes don't survive a crash of the machine either.
type marks string

// startedContent is the content of a marker file after a successful start. An upgraded agent reads
// the files of its predecessor, so the value must not change.
const startedContent = "surely"

// haltedContent is the content of a marker file after a start was revoked.
const haltedContent = "halted"

// mark is a parsed marker file. The zero value means that the start was never requested.
type mark struct {
	requested bool // the runtime may have been asked to start the container
	started   bool // the start succeeded; implies requested
	halted    bool // the command has not begun and never will; excludes requested
	// A newly created container already has a process, which waits for the start and then execs the
	// command. waiting is that process's fingerprint before the exec, so the command has not begun
	// as long as the fingerprint matches. It is empty if started is set, or if none was recorded.
	waiting program
}

func (m marks) path(id ids.ContainerID) string { return filepath.Join(string(m), string(id)) }

// setRequested records that the runtime is about to be asked to start a container.
func (m marks) setRequested(id ids.ContainerID, waiting program) error {
	// Replace the file atomically. A partially written mark would not match the fingerprint, so
	// the command would appear to have begun.
	err := atomicfile.WriteUnsynced(m.path(id), []byte(waiting), 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		if err = os.MkdirAll(string(m), 0o700); err == nil {
			err = atomicfile.WriteUnsynced(m.path(id), []byte(waiting), 0o600)
		}
	}
	if err != nil {
		return fmt.Errorf("mark container as started: %w", err)
	}
	return nil
}

// setStarted records that the start succeeded.
func (m marks) setStarted(id ids.ContainerID) error {
	return os.WriteFile(m.path(id), []byte(startedContent), 0o600)
}

// setHalted records that a container's process was suspended before its command began.
func (m marks) setHalted(id ids.ContainerID) error {
	if atomicfile.WriteUnsynced(m.path(id), []byte(haltedContent), 0o600) != nil {
		return m.remove(id) // this works on a full disk too
	}
	return nil
}

// read returns the mark of a container.
func (m marks) read(id ids.ContainerID) (mark, error) {
	b, err := os.ReadFile(m.path(id))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return mark{}, nil
	case err != nil:
		return mark{}, fmt.Errorf("read the mark of container %s: %w", id, err)
	case string(b) == startedContent:
		return mark{requested: true, started: true}, nil
	case string(b) == haltedContent:
		return mark{halted: true}, nil
	}
	return mark{requested: true, waiting: program(b)}, nil
}

// remove removes the mark of a container, if it has one.
func (m marks) remove(id ids.ContainerID) error {
	if err := atomicfile.Remove(m.path(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the mark of a container: %w", err)
	}
	return nil
}

// noteStarted marks a container as started. A failure is only logged, because the start can also be
// detected by inspecting the container's process.
func (c *Containerizer) noteStarted(id ids.ContainerID) {
	if err := c.marks.setStarted(id); err != nil {
		c.log.Warn("cannot record that a container has started", "container_id", id, "err", err)
	}
}
