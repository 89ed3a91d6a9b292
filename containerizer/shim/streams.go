package shim

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/taskstream"
)

// Stream asks a shim to connect a container's stdin, stdout and stderr to a client; see package taskstream.
type Stream struct {
	Socket   string        // the path at which the shim listens for the client
	Input    bool          // the client sends stdin; otherwise that is /dev/null, or a terminal that gets no keys from the client
	Patience time.Duration // how long the container may wait for a silent client
	Preface  []byte        // what the client gets on stderr before the container's own output
}

// MaxEndedStreams is how many ended containers of one tenant may wait for their clients. Each keeps up to 3 MiB of output in its shim,
// and no reservation pays for that memory.
const MaxEndedStreams = 128

// endedSuffix turns the path of a socket into that of a symlink to it, which exists once the container has exited.
const endedSuffix = ".ended"

// Streams is the agent's side of the streams: a directory in memory with a socket for each. A stream outlives its container until the
// client has all output, so the name of the socket is all that the agent needs. It has hashes of the tenant and of the stream's name,
// and a random part.
//
// The agent holds a lock on the directory, by which a shim knows whether clients can reach it. Streams is safe for concurrent use.
type Streams struct{ dir *os.File }

// OpenStreams returns the Streams in dir, and removes the sockets of dead shims.
func OpenStreams(dir string) (*Streams, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", dir, err), f.Close())
	}
	s := &Streams{f}
	s.removeDead()
	return s, nil
}

// agentRuns reports whether an agent has the Streams in dir open. It returns true if that is unknown.
func agentRuns(dir string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return true
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) != nil || lock.Type != unix.F_UNLCK
}

// hashed returns a part of a file name. It is too long for a tenant to find a text with another's result.
func hashed(text string) string { return fmt.Sprintf("%.10x-", sha256.Sum256([]byte(text))) }

// find returns the paths that match a pattern of filepath.Match.
func (s *Streams) find(pattern string) (paths []string, err error) {
	entries, err := os.ReadDir(s.dir.Name())
	for _, e := range entries {
		if matches, _ := filepath.Match(pattern, e.Name()); matches { // all patterns are valid
			paths = append(paths, filepath.Join(s.dir.Name(), e.Name()))
		}
	}
	return paths, err
}

// New returns the Stream for a new container. Dial finds it by its name.
//
// Errors: errs.Exhausted if the tenant has MaxEndedStreams.
func (s *Streams) New(tenant, name string, input bool) (*Stream, error) {
	ofTenant := hashed(tenant) + "*" + endedSuffix
	ended, err := s.find(ofTenant)
	if len(ended) >= MaxEndedStreams {
		s.removeDead()
		ended, err = s.find(ofTenant)
	}
	if err != nil {
		return nil, err
	}
	if len(ended) >= MaxEndedStreams {
		return nil, fmt.Errorf("the output of %d ended tasks of yours waits on this agent for clients to read it; "+
			"end those clients, or try again in %v: %w", len(ended), taskstream.Patience, errs.Exhausted)
	}
	socket := filepath.Join(s.dir.Name(), hashed(tenant)+hashed(name)+rand.Text()[:8])
	return &Stream{Socket: socket, Input: input, Patience: taskstream.Patience}, nil
}

// Dial connects to the stream with this name.
//
// Errors: errs.NotFound if there is none, or no longer.
func (s *Streams) Dial(name string) (net.Conn, error) {
	paths, err := s.find("*-" + hashed(name) + "*")
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		if conn, err := dialStream(path); !errors.Is(err, fs.ErrNotExist) {
			return conn, err
		}
	}
	return nil, fmt.Errorf("no shim has the stream: %w", errs.NotFound)
}

// dialStream connects to a socket. If its shim has died, dialStream removes the socket, and returns fs.ErrNotExist.
func dialStream(path string) (net.Conn, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path}) // it never waits
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist) {
		removeSocket(strings.TrimSuffix(path, endedSuffix))
		return nil, fs.ErrNotExist
	}
	return conn, err
}

func removeSocket(path string) {
	_ = os.Remove(path + endedSuffix) // either may be missing
	_ = os.Remove(path)
}

// removeDead removes the sockets of shims that have died. A living shim ignores a connection that sends nothing.
func (s *Streams) removeDead() {
	paths, _ := s.find("*") // the next call tries again
	for _, path := range paths {
		if conn, err := dialStream(path); err == nil {
			conn.Close()
		}
	}
}
