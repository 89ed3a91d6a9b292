package httpapi

import (
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"os"
	"time"

	"mezzo/api/errs"
	"mezzo/api/ids"
	"mezzo/api/mesos/v1/agent"
	"mezzo/containerizer/logger"
	"mezzo/internal/tenantfs/files"
)

const (
	// followPoll is how often follow checks for the changes that inotify does not report: a new output file, or
	// the end of the process.
	followPoll = 100 * time.Millisecond
	// followBytes is the maximum amount of output in one message of the response stream.
	followBytes = 64 << 10
)

// follow streams a container's stdout and stderr files to the caller, like "tail -F", until the
// container exits. It serves ATTACH_CONTAINER_OUTPUT. tailBytes is how much earlier output to
// send from each file first. Once the headers are sent, errors can't be reported, so follow just
// ends the stream and returns nil.
func (s *containerCalls) follow(w http.ResponseWriter, r *http.Request, c listedContainer, tailBytes uint64) error {
	root := c.sandbox(s.workDir)
	changes := &writeWatcher{} // without inotify, the files are only polled
	if done, err := s.watchers.Open(accountIn(r.Context())); err == nil {
		defer done()
		changes = newWriteWatcher()
	}
	defer changes.close()
	followers := []*fileFollower{
		{place: files.Place{Root: root, Rel: logger.Stdout}, stream: agent.ProcessIO_Data_STDOUT, changes: changes},
		{place: files.Place{Root: root, Rel: logger.Stderr}, stream: agent.ProcessIO_Data_STDERR, changes: changes},
	}
	for _, f := range followers {
		defer f.close()
		if err := f.begin(tailBytes); err != nil {
			return err
		}
	}
	// Clear the read deadline: net/http keeps reading in order to detect a closed connection, and an
	// expired deadline would cancel the request.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	out, err := openOutput(w, r)
	if err != nil {
		return err
	}
	poll, heartbeat := time.NewTicker(followPoll), time.NewTicker(streamHeartbeat)
	defer poll.Stop()
	defer heartbeat.Stop()
	for _, f := range followers {
		if f.sendRemaining(out.data) != nil {
			return nil
		}
	}
	for ended := false; !ended; {
		select {
		case <-changes.seen:
			for _, f := range followers {
				if f.sendRemaining(out.data) != nil {
					return nil
				}
			}
		case <-poll.C:
			// Check for the container's end before reading the files, so that the last read sees all output.
			if ended, err = s.isGone(r.Context(), c.id); err != nil {
				return nil
			}
			for _, f := range followers {
				if f.advance(out.data) != nil {
					return nil
				}
			}
		case <-heartbeat.C:
			if out.heartbeat() != nil {
				return nil
			}
		case <-r.Context().Done():
			return nil
		}
	}
	return nil
}

// isGone reports whether a container no longer exists. It needs no full snapshot for a live task's or executor's container.
func (s *containerCalls) isGone(ctx context.Context, id ids.ContainerID) (bool, error) {
	if view, err := s.viewOf(ctx, id); err != nil || (&Snapshot{View: view}).exists(id) {
		return false, err
	}
	snap, err := s.snapshot(ctx)
	return err == nil && !snap.exists(id), err
}

// fileFollower reads one output file across log rotations: when the file is full, the logger renames
// it and starts a new one.
type fileFollower struct {
	place  files.Place
	stream agent.ProcessIO_Data_Type
	f      *os.File // nil until the file exists
	offset int64    // offset of the first byte that was not sent

	changes *writeWatcher // reports writes to f
}

// begin opens the file, if it exists, and sets the offset to at most tailBytes before its end.
func (x *fileFollower) begin(tailBytes uint64) error {
	f, err := x.open()
	if err != nil || f == nil {
		return err
	}
	x.f = f
	x.changes.watch(f)
	end, err := f.Seek(0, io.SeekEnd)
	x.offset = max(0, end-int64(min(tailBytes, math.MaxInt64)))
	return err
}

// open opens the current output file. It returns nil and no error if the file does not exist.
func (x *fileFollower) open() (*os.File, error) {
	f, err := files.Open(x.place)
	if errors.Is(err, errs.NotFound) {
		return nil, nil
	}
	return f, err
}

// advance sends the output that was not sent yet. If the logger has started a new file, advance finishes the old
// one and then switches to the new one.
func (x *fileFollower) advance(send func(agent.ProcessIO_Data_Type, []byte) error) error {
	// Open the current file before draining the old one. In the other order, output written just
	// before a rotation could be missed.
	newest, err := x.open()
	if err != nil {
		return err
	}
	if err := x.sendRemaining(send); err != nil || newest == nil {
		return errors.Join(err, closeIfOpen(newest))
	}
	if x.f != nil && sameFile(x.f, newest) {
		return newest.Close()
	}
	x.close()
	x.f, x.offset = newest, 0
	x.changes.watch(newest)
	return x.sendRemaining(send)
}

// sendRemaining sends the unsent part of the open file. If the file was truncated, it starts again at the beginning.
func (x *fileFollower) sendRemaining(send func(agent.ProcessIO_Data_Type, []byte) error) error {
	if x.f == nil {
		return nil
	}
	for {
		st, err := x.f.Stat()
		if err != nil {
			return err
		}
		if st.Size() < x.offset {
			x.offset = 0
		}
		if st.Size() == x.offset {
			return nil
		}
		buf := make([]byte, min(st.Size()-x.offset, followBytes)) // no larger than the write, which the account pays for
		n, err := x.f.ReadAt(buf, x.offset)
		if n > 0 {
			if err := send(x.stream, buf[:n]); err != nil {
				return err
			}
			x.offset += int64(n)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (x *fileFollower) close() {
	if x.f != nil {
		_ = x.f.Close() // read-only, so no data can be lost
		x.f = nil
	}
}

func closeIfOpen(f *os.File) error {
	if f == nil {
		return nil
	}
	return f.Close()
}

func sameFile(a, b *os.File) bool {
	x, errA := a.Stat()
	y, errB := b.Stat()
	return errA == nil && errB == nil && os.SameFile(x, y)
}
