package snapshot

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/kopia/kopia/repo/blob"

	"mezzo/api/readable"
	"mezzo/api/volumes"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
)

// Repository has the storage and the passwords of a kopia repository. No call closes the Storage.
type Repository struct {
	// Storage may classify its errors with a method Failure() volumes.Failure. This package repeats no failed request.
	Storage blob.Storage
	// Password opens the repository. A new repository gets this password.
	Password string
	// FormerPasswords are tried in order if Password is wrong.
	FormerPasswords []string
}

// Progress is called with the current phase, a few times per second. total is 0 while it is unknown. It may be nil.
type Progress func(phase string, done, total int64)

// FailureOf returns the kind of an error of this package, or "" for nil.
func FailureOf(err error) volumes.Failure {
	var classed interface{ Failure() volumes.Failure }
	var network *net.OpError
	switch {
	case err == nil:
		return ""
	case errors.As(err, &classed) && classed.Failure() != "":
		return classed.Failure()
	case diskspace.IsFull(err):
		return volumes.Full
	case errors.As(err, &network):
		return volumes.Unreachable
	}
	return volumes.Other
}

// failure is an error of a known kind.
type failure struct {
	error
	kind volumes.Failure
}

func (f failure) Failure() volumes.Failure { return f.kind }
func (f failure) Unwrap() error            { return f.error }

func fail(kind volumes.Failure, format string, args ...any) error {
	return failure{fmt.Errorf(format, args...), kind}
}

// malformed returns the error for a snapshot that is readable, but that Take can't have written.
func malformed(format string, args ...any) error {
	return fail(volumes.Damaged, "the snapshot is malformed: %w: use another snapshot", fmt.Errorf(format, args...))
}

func isDamage(err error) bool { return FailureOf(err) == volumes.Damaged }

// meter counts the bytes of a phase, and reports them.
type meter struct {
	report Progress

	mu          sync.Mutex
	phase       string
	done, total int64
	reported    time.Time
}

func (m *meter) begin(phase string, total int64) {
	m.mu.Lock()
	m.phase, m.done, m.total, m.reported = phase, 0, total, time.Time{}
	m.mu.Unlock()
	m.add(0)
}

func (m *meter) add(bytes int64) {
	if m.report == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done += bytes
	if time.Since(m.reported) > 200*time.Millisecond {
		m.reported = time.Now()
		m.report(m.phase, m.done, m.total)
	}
}

// room keeps some bytes and inodes of a disk free.
type room struct {
	dir     string
	minFree tenantfs.Use

	mu     sync.Mutex
	credit int64 // the bytes that may be written before the next look at the disk
}

// reserve fails with volumes.Full unless the disk has room for more bytes.
func (r *room) reserve(bytes int64) error {
	const checkBytes = 4 << 20
	r.mu.Lock()
	defer r.mu.Unlock()
	if bytes <= r.credit {
		r.credit -= bytes
		return nil
	}
	space, err := diskspace.Of(r.dir)
	if err != nil {
		return err
	}
	spare := int64(space.FreeBytes) - r.minFree.Bytes - bytes
	if space.Bytes > 0 && spare < 0 || space.FreeInodes < uint64(r.minFree.Files) {
		return fail(volumes.Full, "less than %s or %d inodes of the agent's disk would stay free: make room on it",
			readable.Bytes(float64(r.minFree.Bytes)), r.minFree.Files)
	}
	r.credit = min(max(spare, 0), checkBytes)
	return nil
}
