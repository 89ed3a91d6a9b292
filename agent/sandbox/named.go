package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/ledger"
	"mezzo/internal/atomicfile"
	"mezzo/internal/tenantfs"
)

// Named volumes, as in docker's `--volume name:/path`, are created on first use and outlive the tasks
// that use them. Their data is in <workdir.NamedRoot>/@<role>/@<principal>/<name>/data. Only root can
// enter NamedRoot, so a task sees only the volumes that are mounted for it.

// namedPattern matches the directories of named volumes, except those that are being removed.
const namedPattern = "@*/@*/*"

// namedLimit shares the named volumes of an agent among principals.
var namedLimit = ledger.Limit{
	What: "named volumes on this agent", Each: ledger.Unlimited, Total: 1000, OpenToAnonymous: true, Fix: namedFix,
}

const namedFix = "remove some that are not needed, with `mezzo volumes rm`"

// namedMu is held from the count of the volumes until a new one exists, and while their owners' directories are removed.
var namedMu sync.Mutex

// checkNamedShare returns an error unless the principal of ownerDir may have another volume. It counts those of all its roles.
func checkNamedShare(root, ownerDir string) error {
	all, err := fs.Glob(os.DirFS(root), namedPattern)
	if err != nil {
		return err
	}
	held := int64(0)
	for _, volumeDir := range all {
		if filepath.Base(filepath.Dir(volumeDir)) == filepath.Base(ownerDir) {
			held++
		}
	}
	return namedLimit.Check(workdir.NamedOwner("@", filepath.Base(ownerDir)).Principal, held, int64(len(all)), 1)
}

// MakeNamedRoot creates workdir.NamedRoot, unless it exists.
func MakeNamedRoot(workDir string) error {
	root := workdir.NamedRoot(workDir)
	if err := os.MkdirAll(filepath.Dir(root), dirMode); err != nil {
		return err
	}
	if err := os.Mkdir(root, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// SyncUpTo makes the entries of dir durable, and those of the directories above it up to workDir, which may all be new.
func SyncUpTo(workDir, dir string) (err error) {
	for ; len(dir) >= len(filepath.Clean(workDir)) && dir != "/" && err == nil; dir = filepath.Dir(dir) {
		err = atomicfile.SyncDir(dir)
	}
	return err
}

// EnsureNamed creates the directory of a named volume, unless it exists. ownerDir is its parent,
// <NamedRoot>/@<role>/@<principal>. minFree is the fraction of the disk, from 0 to 1, that must be
// free to create a volume.
//
// Errors: errs.Exhausted if the disk is too full or the principal has used up its share of the volumes.
func EnsureNamed(workDir, ownerDir, name string, minFree float64) error {
	volumeDir := filepath.Join(ownerDir, name)
	if _, err := os.Lstat(volumeDir); err == nil {
		return nil
	}
	root := workdir.NamedRoot(workDir)
	if err := MakeNamedRoot(workDir); err != nil {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	namedMu.Lock()
	defer namedMu.Unlock()
	if err := checkNamedShare(root, ownerDir); err != nil {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	var st unix.Statfs_t
	if err := unix.Statfs(root, &st); err != nil {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	if float64(st.Bavail) < minFree*float64(st.Blocks) {
		return fmt.Errorf("make volume %q: less than %.0f%% of the agent's disk is free; %s: %w", name, 100*minFree, namedFix, errs.Exhausted)
	}
	if err := os.MkdirAll(volumeDir, 0o700); err != nil {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	return nil
}

// CheckNamed returns errs.NotFound unless a named volume exists. ownerDir is as for EnsureNamed.
func CheckNamed(ownerDir, name string) error {
	_, err := os.Lstat(filepath.Join(ownerDir, name, "data"))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("volume %q is missing on this agent, and the task must not start with an empty one; "+
			"restore it, or remove it with `mezzo volumes rm`: %w", name, errs.NotFound)
	}
	return err
}

// NamedVolume is an existing named volume.
type NamedVolume struct {
	workdir.Owner
	Name string
	Path string // directory of its data
}

// ListNamed returns all named volumes. Very long roles and principals are shortened (see
// workdir.NamedOwner).
func ListNamed(workDir string) (all []NamedVolume, err error) {
	volumeDirs, err := fs.Glob(os.DirFS(workdir.NamedRoot(workDir)), namedPattern)
	for _, volumeDir := range volumeDirs {
		parts := strings.Split(volumeDir, "/") // @role, @principal, name
		all = append(all, NamedVolume{
			Owner: workdir.NamedOwner(parts[0], parts[1]),
			Name:  parts[2],
			Path:  filepath.Join(workdir.NamedRoot(workDir), volumeDir, "data"),
		})
	}
	return all, err
}

// RemoveNamed removes a named volume in two steps. It renames the directory, so that the volume
// disappears immediately, and returns a function that the caller must run to delete the data, which
// can be slow.
//
// Errors: errs.NotFound.
func RemoveNamed(workDir string, o workdir.Owner, name string) (deleteData func() error, err error) {
	// Reject names such as ".." or "a/b", which would lead to another directory. No volume has one.
	if name == "" || name != filepath.Base(name) || strings.HasPrefix(name, ".") {
		return nil, fmt.Errorf("volume %q: %w", name, errs.NotFound)
	}
	deleteData, err = trashNamed(workDir, filepath.Join(workdir.NamedVolumesDir(workDir, o), name))
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("volume %q of role %q and principal %q: %w", name, o.Role, o.Principal, errs.NotFound)
	}
	return deleteData, err
}

// DeleteNamed removes the named volume in a directory with its data, if it exists.
func DeleteNamed(workDir, volumeDir string) error {
	deleteData, err := trashNamed(workDir, volumeDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return deleteData()
}

// trashNamed does the first step of RemoveNamed.
func trashNamed(workDir, volumeDir string) (deleteData func() error, err error) {
	trash, err := os.MkdirTemp(workdir.NamedRoot(workDir), trashPrefix) // not matched by namedPattern
	if err == nil {
		err = os.Rename(volumeDir, filepath.Join(trash, "data"))
	}
	if err != nil {
		return nil, errors.Join(err, tenantfs.RemoveAll(trash))
	}
	namedMu.Lock()
	defer namedMu.Unlock()
	_ = os.Remove(filepath.Dir(volumeDir)) // both fail unless they are empty
	_ = os.Remove(filepath.Dir(filepath.Dir(volumeDir)))
	return func() error { return tenantfs.RemoveAll(trash) }, nil
}
