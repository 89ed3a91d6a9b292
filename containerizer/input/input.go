// Package input gives a task its uploaded directory as an overlay: the unpacked layers are below, and the sandbox is the upper
// directory. So the sandbox on the host has only what the task has written. See docs/design/jobs.md#a-copy-of-the-users-directory.
//
//	DIR/CONTAINER/record   describes the upload, until Settle has copied what the task has moved
//	DIR/CONTAINER/work     the overlay's work directory
//	DIR/CONTAINER/sandbox  a symlink to the sandbox, until Settle has finished
//
// The calls for one container are Prepare, Mount, Add, Settle and Remove, in this order. Without an overlay, Copy replaces the first
// three. Only Refresh and Device may overlap with others.
package input

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"mezzo/internal/atomicfile"
	"mezzo/internal/tenantfs"
)

// Upload is an uploaded directory, and the container that gets it.
type Upload struct {
	Layers   []string // the paths of its unpacked layers; the first hides the others. They must stay until Remove.
	Owner    string   // the principal that has uploaded it
	Sandbox  string   // its path on the host
	UID, GID uint32   // the container's user, who owns the files
}

// record is the content of the file "record".
type record struct {
	Upload
	IsCopy bool   // the container has no overlay
	Device uint64 // of the overlay
	SeenAt string // the overlay's path in the container
}

// Admit sets disk space aside for the files that Settle copies, until the call of release. It fails if they don't fit.
type Admit func(container, owner string, need tenantfs.Use) (release func(), err error)

// Store keeps the overlays of an agent's containers. It is safe for concurrent use.
//
// The last unmount of an overlay writes out the whole file system below it, with the data of all other tasks. That must not delay
// the end of a task. So the Store keeps each overlay open, and closes those of removed containers together, in the background.
// The mount option "volatile" would avoid the write, but would also turn the task's own fsync into a lie.
type Store struct {
	Dir   string // no task can reach it
	Admit Admit  // may be nil

	mu    sync.Mutex
	open  map[string]*os.File // the roots of the overlays that this process has mounted, by container
	ended []*os.File          // those of removed containers; a timer runs unless it is empty
}

// closeDelay is how long a Store gathers the overlays that it closes together. Linux writes data back after the same time.
const closeDelay = 30 * time.Second

func (s *Store) path(container, name string) string { return filepath.Join(s.Dir, container, name) }

// Prepare removes the files from the sandbox that would hide uploaded ones, and returns a work directory for Mount.
func (s *Store) Prepare(ctx context.Context, container string, u Upload) (work string, err error) {
	work = s.path(container, "work")
	return work, errors.Join(u.makeWay(ctx), os.MkdirAll(work, 0o700))
}

// Add records the overlay of a container that has not started. root is any directory descriptor of the overlay's root, and stays the
// caller's. seenAt is the overlay's path in the container.
func (s *Store) Add(container string, u Upload, root *os.File, seenAt string) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(root.Fd()), &st); err != nil {
		return os.NewSyscallError("stat", err)
	}
	if err := s.write(container, record{Upload: u, Device: st.Dev, SeenAt: seenAt}); err != nil {
		return err
	}
	own, err := os.OpenFile(procPath(root), unix.O_PATH, 0)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[string]*os.File{}
	}
	s.open[container] = own
	return nil
}

func (s *Store) write(container string, rec record) error {
	if err := errors.Join(os.MkdirAll(s.path(container, ""), 0o700), os.Symlink(rec.Sandbox, s.path(container, "sandbox"))); err != nil {
		return err
	}
	text, _ := json.Marshal(rec) // It has nothing that JSON can't encode.
	return atomicfile.Write(s.path(container, "record"), text, 0o600)
}

// read returns the record of a container, or nil if it has none.
func (s *Store) read(container string) (rec *record, err error) {
	text, err := os.ReadFile(s.path(container, "record"))
	if isMissing(err) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &rec)
	}
	return rec, err
}

// isMissing reports whether err says that a path does not exist. For a container of release 0.4.0, DIR/CONTAINER is a file.
func isMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) }

// Device returns the device number that the files in a running container's overlay have, and whether it has an overlay.
func (s *Store) Device(container string) (device uint64, ok bool) {
	rec, err := s.read(container)
	if rec == nil || err != nil || rec.IsCopy {
		return 0, false
	}
	return rec.Device, true
}

// Refresh lets a container see the names that the host has changed in its sandbox, as the rotation of its output does. An overlay
// remembers the file behind each name. pid is a process of the container. Refresh does nothing if the container has no overlay.
func (s *Store) Refresh(container string, pid uint32) error {
	rec, err := s.read(container)
	if rec == nil || err != nil || rec.IsCopy {
		return err
	}
	top, err := os.OpenFile(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer top.Close()
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS}
	root, err := unix.Openat2(int(top.Fd()), rec.SeenAt, &how)
	if err != nil {
		return os.NewSyscallError("openat2", err)
	}
	defer unix.Close(root)
	var st unix.Stat_t
	if err := unix.Fstat(root, &st); err != nil || st.Dev != rec.Device {
		return errors.Join(errors.New("the task has moved its sandbox"), err)
	}
	return forgetNames(root)
}

// Settle turns the sandbox of a container that has ended into an ordinary directory with the task's results. It copies the uploaded
// files in the directories that the task has renamed, and removes the marks of removed files. After Copy, it removes the unchanged
// files instead. It does nothing if the container had no upload. If Settle is interrupted, call it again.
//
// Errors: those of Admit and of the file system; the sandbox may then lack files, or have unchanged ones.
func (s *Store) Settle(container string) error {
	sandbox, err := os.Readlink(s.path(container, "sandbox"))
	if isMissing(err) {
		return nil
	} else if err != nil {
		return err
	}
	rec, err := s.read(container)
	if rec != nil && err == nil {
		if rec.IsCopy {
			err = rec.withDirs(".", ".", rec.removeUnchanged)
		} else {
			err = s.copyMoved(container, rec.Upload)
		}
		// Without the whiteouts, a second copy would bring removed files back. So the record goes before them.
		if err == nil {
			err = os.Remove(s.path(container, "record"))
		}
	}
	if err == nil {
		err = removeWhiteouts(sandbox)
	}
	if err != nil {
		return err
	}
	return os.Remove(s.path(container, "sandbox"))
}

// Remove forgets a container. If Settle has failed, the sandbox stays incomplete, but loses the marks of removed files.
func (s *Store) Remove(container string) error {
	s.mu.Lock()
	root := s.open[container]
	delete(s.open, container)
	s.mu.Unlock()
	var err error
	if root != nil {
		err = forgetNames(int(root.Fd())) // or the overlay would keep the disk space of the files that the agent removes
		s.closeLater(root)
	}
	if os.Remove(s.path(container, "record")) == nil {
		err = errors.Join(err, s.Settle(container))
	}
	return errors.Join(err, tenantfs.RemoveAll(filepath.Join(s.Dir, container)))
}

func (s *Store) closeLater(root *os.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ended) == 0 {
		time.AfterFunc(closeDelay, s.closeEnded)
	}
	s.ended = append(s.ended, root)
}

// closeEnded closes the overlays of removed containers. It closes several at a time, so that they share their syncs.
func (s *Store) closeEnded() {
	const atOnce = 32
	s.mu.Lock()
	ended := s.ended
	s.ended = nil
	s.mu.Unlock()
	var g errgroup.Group
	g.SetLimit(atOnce)
	for _, root := range ended {
		g.Go(root.Close)
	}
	_ = g.Wait() // O_PATH: nothing was written
}

func procPath(f *os.File) string { return fmt.Sprint("/proc/self/fd/", f.Fd()) }
