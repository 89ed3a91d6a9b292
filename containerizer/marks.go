package containerizer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"mezzo/api/ids"
)

// marks is a directory with one small file per container, which records how far the container's start
// came (see the package comment):
//
//	no file          the runtime was never asked to start it: it may be created again
//	"8:2:1311:14…"   the runtime may have been asked; the program that waited for the start
//	"surely"         the start succeeded
//
// The files are not synced to disk: after a crash of the machine, the processes are gone as well.
type marks string

// surely is the content of a mark after a successful start.
const surely = "surely"

// mark is the recorded progress of a container's start. The zero value means: not asked.
type mark struct {
	asked bool // the runtime may have been asked to start the container
	done  bool // the start succeeded; asked is set as well
	// waiting is the program of the process that waited for the start. While the process still runs it, the
	// command has not begun. Empty if done, or if the agent that wrote the mark did not record it.
	waiting program
}

func (m marks) path(id ids.ContainerID) string { return filepath.Join(string(m), string(id)) }

// ask records that the runtime is about to be asked to start a container.
func (m marks) ask(id ids.ContainerID, waiting program) error {
	// Write a new file and rename it: a mark that was written in part would name a program that no process
	// runs, and the command would seem to have begun.
	fresh := filepath.Join(string(m), ".new-"+string(id))
	err := os.WriteFile(fresh, []byte(waiting), 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		if err = os.MkdirAll(string(m), 0o700); err == nil {
			err = os.WriteFile(fresh, []byte(waiting), 0o600)
		}
	}
	if err == nil {
		err = os.Rename(fresh, m.path(id))
	}
	if err != nil {
		return fmt.Errorf("mark container as started: %w", err)
	}
	return nil
}

// done records that the start succeeded.
func (m marks) done(id ids.ContainerID) error {
	return os.WriteFile(m.path(id), []byte(surely), 0o600)
}

// of returns the mark of a container.
func (m marks) of(id ids.ContainerID) (mark, error) {
	b, err := os.ReadFile(m.path(id))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return mark{}, nil
	case err != nil:
		return mark{}, fmt.Errorf("read the mark of container %s: %w", id, err)
	case string(b) == surely:
		return mark{asked: true, done: true}, nil
	}
	return mark{asked: true, waiting: program(b)}, nil
}

// remove removes the mark of a container, if it has one.
func (m marks) remove(id ids.ContainerID) error {
	if err := os.Remove(m.path(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the mark of a container: %w", err)
	}
	return nil
}

// noteStarted marks a container as started. If it can't, the old mark stays, and a later call
// finds out from the process itself.
func (c *Containerizer) noteStarted(id ids.ContainerID) {
	if err := c.marks.done(id); err != nil {
		c.log.Warn("cannot record that a container has started", "container_id", id, "err", err)
	}
}
