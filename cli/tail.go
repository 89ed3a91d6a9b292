package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"mezzo/client"
)

// followInterval is the time between two reads of a growing file.
const followInterval = 200 * time.Millisecond

// maxRotated bounds the number of files of one stream.
const maxRotated = 1000

// tail copies a task's stdout or stderr from its sandbox as it grows, like `tail -F`.
//
// The agent rotates the files: when stdout is full, it becomes stdout.1, stdout.1 becomes stdout.2,
// and so on. A tail starts with the oldest file, which has the highest number, and works down to
// number 0, the file without a suffix. Because a rotation can happen between any two requests, it
// tracks the current file not by name but by its identity, a string from the agent that
// survives renaming.
type tail struct {
	s       *sandbox
	name    string // "stdout" or "stderr"
	w       io.Writer
	started bool   // fileID and offset are set
	fileID  string // identity of the file that is being copied
	offset  int64  // how many bytes of that file have been copied

	times *lineTimes // nil if the bytes are copied as they are
}

// writeError means that this process's output can't be written. Retrying does not help.
type writeError struct{ err error }

func (e *writeError) Error() string { return "write output: " + e.err.Error() }

func (e *writeError) Unwrap() error { return e.err }

// drain copies everything up to the end of the newest file.
func (t *tail) drain(ctx context.Context) error {
	// i is the presumed number of the current file. Usually that is the newest one.
	i, err := 0, error(nil)
	if !t.started {
		i, err = t.locate(ctx, i)
	}
	for err == nil {
		var b []byte
		var fileID string
		b, fileID, err = t.s.read(ctx, t.fileName(i), t.offset, chunkBytes)
		switch {
		case isNotFound(err) && i > 0, err == nil && fileID != t.fileID: // the files were rotated
			i, err = t.locate(ctx, i)
		case err != nil: // ends the loop
		case len(b) > 0:
			shown := b
			if t.times != nil {
				if shown, err = t.times.apply(ctx, t, b); err != nil {
					return err
				}
			}
			t.offset += int64(len(b))
			if _, err := t.w.Write(shown); err != nil {
				return &writeError{err}
			}
		case i == 0: // EOF of the newest file
			return nil
		default: // EOF of an older file
			i, err = t.next(ctx, i)
		}
	}
	return err
}

// locate returns the current number of the file that is being copied. It searches upwards from the
// given number, because rotation only increases a file's number. If the file has been removed, or
// copying has not started, it moves t to the start of the oldest file and returns that number.
func (t *tail) locate(ctx context.Context, from int) (int, error) {
	var oldestID string
	for i := from; i < maxRotated; i++ {
		fileID, err := t.identity(ctx, i)
		switch {
		case isNotFound(err) && i > 0 && i == from: // the search began past the oldest file, so start over
			return t.locate(ctx, 0)
		case isNotFound(err) && i > 0: // past the oldest file, unless this is only a gap
			if _, err := t.identity(ctx, i+1); err == nil {
				continue // a gap: the agent has just renamed file i to i+1
			}
			t.started, t.fileID, t.offset = true, oldestID, 0
			return i - 1, nil
		case err != nil:
			return 0, err
		case t.started && fileID == t.fileID:
			return i, nil
		}
		oldestID = fileID
	}
	return 0, fmt.Errorf("read %s of the task: more than %d files", t.name, maxRotated)
}

// next advances from file i, which has been copied completely, to the next newer file and returns
// its number. If a rotation interferes, it stays on the current file and returns that file's new
// number.
func (t *tail) next(ctx context.Context, i int) (int, error) {
	newerID, err := t.identity(ctx, i-1)
	if err != nil {
		return 0, err
	}
	if currentID, err := t.identity(ctx, i); err != nil || currentID != t.fileID {
		return t.locate(ctx, i) // a rotation has happened, so newerID may not be the next file
	}
	t.fileID, t.offset = newerID, 0
	return i - 1, nil
}

// identity returns the identity of file number i. It reads one byte, just to get the response
// header.
func (t *tail) identity(ctx context.Context, i int) (string, error) {
	_, fileID, err := t.s.read(ctx, t.fileName(i), 0, 1)
	return fileID, err
}

func (t *tail) fileName(i int) string {
	if i == 0 {
		return t.name
	}
	return t.name + "." + strconv.Itoa(i)
}

// isNotFound reports whether err means that the file does not exist.
func isNotFound(err error) bool {
	statusErr := (*client.Error)(nil)
	return errors.As(err, &statusErr) && statusErr.Status == http.StatusNotFound
}

// output is stdout and stderr of a task.
type output []*tail

func (s *sandbox) output(stdout, stderr io.Writer) output {
	return output{{s: s, name: "stdout", w: stdout}, {s: s, name: "stderr", w: stderr}}
}

func (o output) drain(ctx context.Context) error {
	for _, t := range o {
		if err := t.drain(ctx); err != nil {
			return err
		}
	}
	return nil
}

// follow copies o until the task has ended and everything is copied. It retries after errors, because
// the agent may be restarting or have a new address, but only a few times after the end.
func (o output) follow(ctx context.Context, ended <-chan struct{}) error {
	for retries := 3; ; {
		// Check for the end before draining, so that the last drain sees all output.
		last := false
		select {
		case <-ended:
			last = true
		default:
		}
		err := o.drain(ctx)
		if last && retries > 0 && isTransient(err) {
			last = false
			retries--
		}
		if writeErr := (*writeError)(nil); last || ctx.Err() != nil || errors.As(err, &writeErr) {
			return err
		}
		if s := o[0].s; s.afterPoll != nil {
			s.afterPoll(ctx, err)
		}
		t := time.NewTimer(followInterval)
		select {
		case <-t.C:
		case <-ended:
		case <-ctx.Done():
		}
		t.Stop()
	}
}
