package disk

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// reserveFile is the preallocated file that holds a little of the reservations, for the moment when the disk is full.
//
// The file has no name, so it disappears with the agent's process. That is intended: an agent that is down can't
// give the space to its owners.
type reserveFile struct {
	dir   string   // the directory in which the file is created
	file  *os.File // nil until it is first needed
	bytes int64    // the space that it holds

	lastErr string // why it could not be resized, as last logged; empty after a success
}

// path returns the name that the file has for a moment.
func (s *reserveFile) path() string { return filepath.Join(s.dir, "set-aside") }

// removeLeftover removes the file of a process that has died in that moment.
func (s *reserveFile) removeLeftover() { _ = os.Remove(s.path()) } // usually there is none

// resize makes the file hold the given bytes. After an error, s.bytes says how much it got.
func (s *reserveFile) resize(bytes int64) error {
	if s.file == nil {
		path := s.path()
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|unix.O_NOFOLLOW, 0o600)
		if err != nil {
			return err
		}
		if err := os.Remove(path); err != nil {
			return errors.Join(err, f.Close())
		}
		s.file = f
	}
	var err error
	if bytes > s.bytes {
		err = os.NewSyscallError("fallocate", unix.Fallocate(int(s.file.Fd()), 0, s.bytes, bytes-s.bytes))
	} else {
		err = s.file.Truncate(bytes)
	}
	var st unix.Stat_t
	if statErr := unix.Fstat(int(s.file.Fd()), &st); statErr != nil {
		return errors.Join(err, statErr)
	}
	s.bytes = min(st.Size, st.Blocks*512)
	return err
}

func (s *reserveFile) close() {
	if s.file != nil {
		_ = s.file.Close() // it has no content
	}
}
