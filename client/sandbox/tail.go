package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"mezzo/api/errs"
	"mezzo/client"
)

// FollowInterval is the time between two reads of a growing file.
const FollowInterval = 200 * time.Millisecond

// maxRotated bounds the number of files of one stream.
const maxRotated = 1000

// Tail copies a task's stdout or stderr from its sandbox as it grows, like `tail -F`.
//
// The agent rotates the files: when stdout is full, it becomes stdout.1, stdout.1 becomes stdout.2,
// and so on. A tail starts with the oldest file, which has the highest number, and works down to
// number 0, the file without a suffix. Because a rotation can happen between any two requests, it
// tracks the current file not by name but by its identity, a string from the agent that
// survives renaming.
type Tail struct {
	Sandbox *Sandbox
	Name    string // such as "stdout" or "stderr"
	To      io.Writer
	// Convert, unless nil, returns the bytes to write in place of data, given the file's identity and the data's offset.
	Convert func(ctx context.Context, fileID string, offset int64, data []byte) ([]byte, error)

	started bool   // fileID and offset are set
	fileID  string // identity of the file that is being copied
	offset  int64  // how many bytes of that file have been copied
}

// WriteError means that this process's output can't be written. Retrying does not help.
type WriteError struct{ err error }

func (e *WriteError) Error() string { return "write output: " + e.err.Error() }

func (e *WriteError) Unwrap() error { return e.err }

// Drain copies everything up to the end of the newest file.
func (t *Tail) Drain(ctx context.Context) error {
	// i is the presumed number of the current file. Usually that is the newest one.
	i, err := 0, error(nil)
	if !t.started {
		i, err = t.locate(ctx, i)
	}
	for err == nil {
		var b []byte
		var fileID string
		b, fileID, err = t.Sandbox.read(ctx, t.fileName(i), t.offset, chunkBytes)
		switch {
		case errors.Is(err, errs.NotFound) && i > 0, err == nil && fileID != t.fileID: // the files were rotated
			i, err = t.locate(ctx, i)
		case err != nil: // ends the loop
		case len(b) > 0:
			shown := b
			if t.Convert != nil {
				if shown, err = t.Convert(ctx, t.fileID, t.offset, b); err != nil {
					return err
				}
			}
			t.offset += int64(len(b))
			if _, err := t.To.Write(shown); err != nil {
				return &WriteError{err}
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
func (t *Tail) locate(ctx context.Context, from int) (int, error) {
	var oldestID string
	for i := from; i < maxRotated; i++ {
		fileID, err := t.identity(ctx, i)
		switch {
		case errors.Is(err, errs.NotFound) && i > 0 && i == from: // the search began past the oldest file, so start over
			return t.locate(ctx, 0)
		case errors.Is(err, errs.NotFound) && i > 0: // past the oldest file, unless this is only a gap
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
	return 0, fmt.Errorf("read %s of the task: more than %d files", t.Name, maxRotated)
}

// next advances from file i, which has been copied completely, to the next newer file and returns
// its number. If a rotation interferes, it stays on the current file and returns that file's new
// number.
func (t *Tail) next(ctx context.Context, i int) (int, error) {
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
func (t *Tail) identity(ctx context.Context, i int) (string, error) {
	_, fileID, err := t.Sandbox.read(ctx, t.fileName(i), 0, 1)
	return fileID, err
}

func (t *Tail) fileName(i int) string {
	if i == 0 {
		return t.Name
	}
	return t.Name + "." + strconv.Itoa(i)
}

// Output is stdout and stderr of a task.
type Output []*Tail

// Output returns the output of the task, which is copied to two writers.
func (s *Sandbox) Output(stdout, stderr io.Writer) Output {
	return Output{{Sandbox: s, Name: "stdout", To: stdout}, {Sandbox: s, Name: "stderr", To: stderr}}
}

// Drain copies all output so far.
func (o Output) Drain(ctx context.Context) error {
	for _, t := range o {
		if err := t.Drain(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Follow copies o until the task has ended and everything is copied. It retries after errors, because
// the agent may be restarting or have a new address, but only a few times after the end.
func (o Output) Follow(ctx context.Context, ended <-chan struct{}) error {
	for retries := 3; ; {
		// Check for the end before draining, so that the last drain sees all output.
		last := false
		select {
		case <-ended:
			last = true
		default:
		}
		err := o.Drain(ctx)
		if last && retries > 0 && client.IsTransient(err) {
			last = false
			retries--
		}
		if writeErr := (*WriteError)(nil); last || ctx.Err() != nil || errors.As(err, &writeErr) {
			return err
		}
		if s := o[0].Sandbox; s.AfterPoll != nil {
			s.AfterPoll(ctx, err)
		}
		t := time.NewTimer(FollowInterval)
		select {
		case <-t.C:
		case <-ended:
		case <-ctx.Done():
		}
		t.Stop()
	}
}
