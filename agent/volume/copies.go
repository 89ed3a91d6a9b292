package volume

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/atomicfile"
	"mezzo/internal/clock/system"
	"mezzo/internal/tenantfs"
)

// Named has the paths of the copies of one named volume. The copies need not exist. A change has reached the disk when its
// method returns. The caller runs one method at a time for each volume, and holds Store.Lock during Install, Retire and Purge.
type Named struct {
	store *Store
	Dir   string // has the directory "data"; it is also the volume's key for Store.Lock
}

// Named returns a named volume of an owner. The name must be valid.
func (s *Store) Named(o workdir.Owner, name string) Named {
	return Named{s, filepath.Join(workdir.NamedVolumesDir(s.cfg.WorkDir, o), name)}
}

// operationsDir is in workdir.NamedRoot, so that a rename or a reflink can reach the volumes.
const operationsDir = "steps"

// WithOperationFiles returns the volumes for which operations have left files.
func (s *Store) WithOperationFiles() (all []Named) {
	root := workdir.NamedRoot(s.cfg.WorkDir)
	found, _ := fs.Glob(os.DirFS(filepath.Join(root, operationsDir)), "@*/@*/*") // only a malformed pattern is an error
	for _, dir := range found {
		all = append(all, Named{s, filepath.Join(root, dir)})
	}
	return all
}

// Name returns the volume's name.
func (v Named) Name() string { return filepath.Base(v.Dir) }

// Data returns the directory with the volume's files.
func (v Named) Data() string { return dataOf(v.Dir) }

func dataOf(copyDir string) string { return filepath.Join(copyDir, "data") }

// Path returns the path of a file in the directory that only operations use.
func (v Named) Path(name string) string {
	root := workdir.NamedRoot(v.store.cfg.WorkDir)
	return filepath.Join(root, operationsDir, strings.TrimPrefix(v.Dir, root), name)
}

// The names for Path.
const (
	Incoming = "incoming"
	Fetched  = "fetched"
	Taken    = "taken"
	Scratch  = "scratch"
	seenFile = "seen.json"
)

// MakeDir creates a directory of Path, unless it exists, and returns its path.
func (v Named) MakeDir(name string) (string, error) {
	dir := v.Path(name)
	if _, err := os.Lstat(dir); err == nil {
		return dir, nil
	}
	if err := makeNamedRoot(v.store.cfg.WorkDir); err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	return dir, syncUpTo(v.store.cfg.WorkDir, filepath.Dir(dir))
}

// Stat describes the directory with the volume's files.
//
// Errors: errs.NotFound.
func (v Named) Stat() (fs.FileInfo, error) {
	info, err := os.Lstat(v.Data())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("this agent has no data of volume %q; restore it, or start a service that uses it: %w", v.Name(), errs.NotFound)
	}
	return info, err
}

// label is the content of a copy's labelFile.
type label struct {
	ID         string `json:"id,omitempty"` // empty only in an incoming copy, or if Open could not write it
	Snapshot   string `json:"snapshot,omitempty"`
	Generation int64  `json:"generation,omitempty"`

	Alias volumes.Alias `json:"alias,omitzero"`
}

const labelFile = "copy.json"

func (l label) identity() volumes.Identity {
	return volumes.Identity{ID: l.ID, Generation: l.Generation}
}

// state describes the directory of a copy.
type state struct {
	label
	exists bool // it has data
}

func stateOf(copyDir string) (s state, err error) {
	if _, err := os.Lstat(dataOf(copyDir)); err != nil {
		return s, ignoreMissing(err)
	}
	s.exists = true
	err = read(filepath.Join(copyDir, labelFile), &s.label)
	return s, err
}

// read decodes a file into v. It leaves v alone if the file is missing.
func read(path string, v any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return ignoreMissing(err)
	}
	if err := json.Unmarshal(text, v); err != nil {
		return fmt.Errorf("%s: %w: %w", path, err, errs.Corrupt)
	}
	return nil
}

func write(path string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, text, 0o600)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// HasIncoming reports whether the volume has a complete incoming copy.
func (v Named) HasIncoming() bool {
	s, _ := stateOf(v.Path(Incoming)) // an unreadable copy is not complete
	return s.Snapshot != ""
}

// markIncomplete makes sure that no Install accepts the incoming copy.
func (v Named) markIncomplete() error {
	if err := os.Remove(filepath.Join(v.Path(Incoming), labelFile)); err != nil {
		return ignoreMissing(err)
	}
	return atomicfile.SyncDir(v.Path(Incoming))
}

// Fill calls fetch to make the incoming copy equal to a snapshot. fetch creates or changes dir, and syncs it. It may keep
// files in stateDir, which stay as long as dir does. The copy is complete only if fetch succeeds.
func (v Named) Fill(snapshot string, fetch func(dir, stateDir string) error) error {
	incoming, err := v.MakeDir(Incoming)
	if err != nil {
		return err
	}
	if err := v.markIncomplete(); err != nil {
		return err
	}
	if _, err := os.Lstat(dataOf(incoming)); err != nil {
		if err := tenantfs.RemoveAll(v.Path(Fetched)); err != nil {
			return err
		}
	}
	stateDir, err := v.MakeDir(Fetched)
	if err != nil {
		return err
	}
	_ = os.Chtimes(incoming, time.Time{}, time.Now()) // if this fails, Sweep only removes the copy earlier
	if err := fetch(dataOf(incoming), stateDir); err != nil {
		return err
	}
	return write(filepath.Join(incoming, labelFile), label{Snapshot: snapshot})
}

// Discard removes the incoming copy, if there is one.
func (v Named) Discard() error {
	if err := v.markIncomplete(); err != nil {
		return err
	}
	if err := tenantfs.RemoveAll(v.Path(Fetched)); err != nil {
		return err
	}
	return tenantfs.RemoveAll(v.Path(Incoming))
}

// How long Sweep keeps what no operation has touched.
const (
	KeepIncoming = 24 * time.Hour
	keepSeen     = 30 * 24 * time.Hour // no operation of a former leader is that late
)

// Sweep removes what crashed and abandoned operations have left.
func (v Named) Sweep(now time.Time) error {
	isOlder := func(name string, age time.Duration) bool {
		info, err := os.Lstat(v.Path(name))
		return errors.Is(err, fs.ErrNotExist) || err == nil && now.Sub(info.ModTime()) > age && system.Settled()
	}
	problems := []error{tenantfs.RemoveAll(v.Path(Scratch))}
	if isOlder(Incoming, KeepIncoming) {
		problems = append(problems, v.Discard())
	}
	if _, err := v.Stat(); errors.Is(err, errs.NotFound) {
		problems = append(problems, tenantfs.RemoveAll(v.Path(Taken)))
		if isOlder(seenFile, keepSeen) {
			problems = append(problems, ignoreMissing(atomicfile.Remove(v.Path(seenFile))))
		}
	}
	_ = os.Remove(v.Path("")) // only if it is empty
	return errors.Join(problems...)
}

// Kept is a directory that operations keep for a volume. Its owner decides how large it is.
type Kept struct {
	Principal string
	Dir       string
	Changing  string // a directory that may be missing, and whose time of modification changes when an operation has replaced the content
}

// ListKept returns the incoming copies of all volumes, whether they are complete or not, and what their operations remember.
func ListKept(workDir string) (all []Kept) {
	paths := &Store{cfg: Config{WorkDir: workDir}} // reading needs none of its locks
	for _, v := range paths.WithOperationFiles() {
		ownerDir := filepath.Dir(v.Dir)
		principal := workdir.NamedOwner(filepath.Base(filepath.Dir(ownerDir)), filepath.Base(ownerDir)).Principal
		all = append(all, Kept{principal, v.Path(Incoming), dataOf(v.Path(Incoming))},
			Kept{principal, v.Path(Taken), v.Path(Taken)}, Kept{principal, v.Path(Fetched), v.Path(Fetched)})
	}
	return all
}
