package httpapi

import (
	"errors"
	"io"
	"math"
	"net/http"
	"os"
	"time"

	"mezzo/api/mesos/v1/agent"
	"mezzo/containerizer/logger"
	"mezzo/internal/errs"
	"mezzo/internal/files"
)

const (
	// followPoll is how often follow checks for the changes that inotify does not report: a new output file, or
	// the end of the process.
	followPoll = 100 * time.Millisecond
	// followBytes is the maximum amount of output in one record.
	followBytes = 64 << 10
)

// follow streams a container's stdout and stderr to the caller until the container ends. tail is how many bytes of
// earlier output to send from each file first.
func (s *containerCalls) follow(w http.ResponseWriter, r *http.Request, of listed, tail uint64) error {
	root := of.sandbox(s.workDir)
	changes := watchWrites()
	defer changes.close()
	both := []*followed{
		{place: files.Place{Root: root, Rel: logger.Stdout}, of: agent.ProcessIO_Data_STDOUT, changes: changes},
		{place: files.Place{Root: root, Rel: logger.Stderr}, of: agent.ProcessIO_Data_STDERR, changes: changes},
	}
	for _, f := range both {
		defer f.close()
		if err := f.begin(tail); err != nil {
			return err
		}
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	out, err := openOutput(w, r)
	if err != nil {
		return err
	}
	poll, beat := time.NewTicker(followPoll), time.NewTicker(streamHeartbeat)
	defer poll.Stop()
	defer beat.Stop()
	for _, f := range both {
		if f.rest(out.data) != nil {
			return nil
		}
	}
	for ended := false; !ended; {
		select {
		case <-changes.seen:
			for _, f := range both {
				if f.rest(out.data) != nil {
					return nil
				}
			}
		case <-poll.C:
			// Take the snapshot before reading the files: if it shows the end, all output is already in them.
			snap, err := s.snapshot(r.Context())
			if err != nil {
				return nil
			}
			ended = !snap.exists(of.id)
			for _, f := range both {
				if f.advance(out.data) != nil {
					return nil
				}
			}
		case <-beat.C:
			if out.heartbeat() != nil {
				return nil
			}
		case <-r.Context().Done():
			return nil
		}
	}
	return nil
}

// followed is an output file that follow reads. When the file is full, the logger renames it and starts a new one.
type followed struct {
	place files.Place
	of    agent.ProcessIO_Data_Type
	f     *os.File // nil while there is none
	at    int64    // offset of the first byte that was not sent

	changes *writes // reports writes to f
}

// begin seeks to the last tail bytes of the output so far.
func (x *followed) begin(tail uint64) error {
	f, err := x.open()
	if err != nil || f == nil {
		return err
	}
	x.f = f
	x.changes.watch(f)
	end, err := f.Seek(0, io.SeekEnd)
	x.at = max(0, end-int64(min(tail, math.MaxInt64)))
	return err
}

// open opens the current output file. It returns nil and no error if the file does not exist.
func (x *followed) open() (*os.File, error) {
	f, err := files.Open(x.place)
	if errors.Is(err, errs.NotFound) {
		return nil, nil
	}
	return f, err
}

// advance sends the output that was not sent yet. If the logger has started a new file, advance finishes the old
// one and then switches to the new one.
func (x *followed) advance(pass func(agent.ProcessIO_Data_Type, []byte) error) error {
	f, err := x.open()
	if err != nil {
		return err
	}
	if err := x.rest(pass); err != nil || f == nil {
		return errors.Join(err, closeIf(f))
	}
	if x.f != nil && same(x.f, f) {
		return f.Close()
	}
	x.close()
	x.f, x.at = f, 0
	x.changes.watch(f)
	return x.rest(pass)
}

// rest sends the unsent part of the open file. If the file was truncated, it starts again at the beginning.
func (x *followed) rest(pass func(agent.ProcessIO_Data_Type, []byte) error) error {
	if x.f == nil {
		return nil
	}
	if st, err := x.f.Stat(); err == nil && st.Size() < x.at {
		x.at = 0
	}
	buf := make([]byte, followBytes)
	for {
		n, err := x.f.ReadAt(buf, x.at)
		if n > 0 {
			if err := pass(x.of, buf[:n]); err != nil {
				return err
			}
			x.at += int64(n)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (x *followed) close() {
	if x.f != nil {
		_ = x.f.Close() // it was read
		x.f = nil
	}
}

func closeIf(f *os.File) error {
	if f == nil {
		return nil
	}
	return f.Close()
}

func same(a, b *os.File) bool {
	x, errA := a.Stat()
	y, errB := b.Stat()
	return errA == nil && errB == nil && os.SameFile(x, y)
}
