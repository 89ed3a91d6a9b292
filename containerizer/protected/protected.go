// Package protected finds the files on this machine that hold the cluster's keys, sockets and state, and the Unix users and
// groups that control those files. Only a task with a permission that is equal to root may reach them.
//
// The main defence is that a task can't run as one of those users, because that also covers files that are created later.
// Hiding the paths is the second defence. See docs/design/security.md#protecting-the-clusters-files.
package protected

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"mezzo/internal/atomicfile"
)

// standardPaths are where the packages put the daemons' files. They are protected even while they don't exist. The
// subdirectories are listed because they have other owners, and may be symlinks to other disks.
var standardPaths = []string{
	"/etc/mezzo", "/var/lib/mezzo", "/var/lib/mezzo/master", "/var/lib/mezzo/agent", "/var/lib/mezzo/local",
	"/var/log/mezzo", "/var/log/mezzo/master", "/run/mezzo/master",
}

// maxRemembered limits how many masters' work directories a Finder remembers.
const maxRemembered = 256

// Set lists what is protected at one moment.
type Set struct {
	Paths []string // absolute; each both as it was named and with symlinks resolved. Some may not exist.
	UIDs  []uint32 // the users that own one of the paths, or a directory above it
	GIDs  []uint32 // the groups that may read or write one of the paths although other users may not
}

// Finder finds the current Set. Its methods may be called concurrently.
type Finder struct {
	Paths []string // the agent's own work_dir and secret files, in addition to the standard paths
	UIDs  []uint32 // further users that control the cluster
	// Memory is the file in which the Finder records the masters that it has seen, so that a master stays protected while it
	// is stopped.
	Memory string

	mu         sync.Mutex
	remembered []string // the marks (see workformat.MarkIn) of those masters' work directories; nil until Memory has been read
	saved      bool     // Memory lists all of remembered
}

// Find returns the current Set. It looks for masters each time, because a master may start after the agent.
func (f *Finder) Find() (Set, error) {
	marks, err := f.masterMarks()
	if err != nil {
		return Set{}, fmt.Errorf("look for masters on this machine: %w", err)
	}
	s := Set{UIDs: slices.Clone(f.UIDs)}
	for _, path := range slices.Concat(standardPaths, f.Paths) {
		s.add(path)
	}
	for _, mark := range marks {
		s.addOwners(mark)
		// Any user can put a mark into a directory such as /var/tmp, and must not be able to hide that directory.
		if st, err := os.Stat(filepath.Dir(mark)); err == nil && st.Mode()&fs.ModeSticky == 0 {
			s.add(filepath.Dir(mark))
		}
	}
	return s, nil
}

// masterMarks returns the marks of the masters that run now, and of those that ran earlier and still have their work_dir.
func (f *Finder) masterMarks() ([]string, error) {
	running, err := runningMasters()
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.remembered == nil {
		text, err := os.ReadFile(f.Memory)
		if err == nil {
			err = json.Unmarshal(text, &f.remembered)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s: %w; remove the file if it is damaged", f.Memory, err)
		}
		f.saved = true
	}
	marks := slices.DeleteFunc(append([]string{}, f.remembered...), func(mark string) bool {
		_, err := os.Lstat(mark)
		return errors.Is(err, fs.ErrNotExist)
	})
	for _, mark := range running {
		if !slices.Contains(marks, mark) {
			marks = append(marks, mark)
			f.saved = false
		}
	}
	f.remembered = marks[:min(len(marks), maxRemembered)]
	if !f.saved {
		text, _ := json.Marshal(f.remembered)                    // strings can be encoded
		f.saved = atomicfile.Write(f.Memory, text, 0o600) == nil // on a full disk, the next call tries again
	}
	return marks, nil
}

// add adds a path, the target of its symlinks, and their owners.
func (s *Set) add(path string) {
	path, err := filepath.Abs(path)
	if err != nil {
		return
	}
	for _, p := range []string{path, resolve(path)} {
		if p != "/" && !slices.Contains(s.Paths, p) {
			s.Paths = append(s.Paths, p)
			s.addOwners(p)
		}
	}
}

// addOwners adds the owner and the group of a path. The owners of the directories above it count too, because they can replace it.
func (s *Set) addOwners(path string) {
	for p := path; p != "/"; p = filepath.Dir(p) {
		var st syscall.Stat_t
		if syscall.Stat(p, &st) != nil {
			continue
		}
		if !slices.Contains(s.UIDs, st.Uid) {
			s.UIDs = append(s.UIDs, st.Uid)
		}
		const readOrWrite = 0o6
		if onlyGroup := (st.Mode >> 3) &^ st.Mode; p == path && onlyGroup&readOrWrite != 0 {
			s.GIDs = append(s.GIDs, st.Gid)
		}
	}
}

// resolve returns an absolute path without symlinks. The end of the path need not exist.
func resolve(path string) string {
	resolved, err := filepath.EvalSymlinks(path)
	if err == nil || path == "/" {
		return filepath.Clean(resolved)
	}
	return filepath.Join(resolve(filepath.Dir(path)), filepath.Base(path))
}
