package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/internal/tenantfs"
)

// Named volumes, as in docker's `--volume name:/path`, are created on first use and outlive the tasks
// that use them. Their data is in <workdir.NamedRoot>/@<role>/@<principal>/<name>/data. Only root can
// enter NamedRoot, so a task sees only the volumes that are mounted for it.

// namedPattern matches the directories of named volumes, except those that are being removed.
const namedPattern = "@*/@*/*"

// MaxNamed is how many named volumes an agent may have.
const MaxNamed = 1000

// EnsureNamed creates the directory of a named volume, unless it exists. ownerDir is its parent,
// <NamedRoot>/@<role>/@<principal>. minFree is the fraction of the disk, from 0 to 1, that must be
// free to create a volume.
//
// Errors: errs.Exhausted if the disk is too full or the agent already has MaxNamed volumes.
func EnsureNamed(workDir, ownerDir, name string, minFree float64) error {
	volumeDir := filepath.Join(ownerDir, name)
	if _, err := os.Lstat(volumeDir); err == nil {
		return nil
	}
	root := workdir.NamedRoot(workDir)
	if err := os.MkdirAll(filepath.Dir(root), dirMode); err != nil {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	if err := os.Mkdir(root, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	const hint = "remove some that are not needed, with `mezzo volumes rm`"
	if all, err := fs.Glob(os.DirFS(root), namedPattern); err != nil || len(all) >= MaxNamed {
		return errors.Join(err, fmt.Errorf("make volume %q: the agent already has %d named volumes; %s: %w",
			name, len(all), hint, errs.Exhausted))
	}
	var st unix.Statfs_t
	if err := unix.Statfs(root, &st); err != nil {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	if float64(st.Bavail) < minFree*float64(st.Blocks) {
		return fmt.Errorf("make volume %q: less than %.0f%% of the agent's disk is free; %s: %w", name, 100*minFree, hint, errs.Exhausted)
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
	volumeDir := filepath.Join(workdir.NamedVolumesDir(workDir, o), name)
	trash, err := os.MkdirTemp(workdir.NamedRoot(workDir), trashPrefix) // not matched by namedPattern
	if err == nil {
		err = os.Rename(volumeDir, filepath.Join(trash, "data"))
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("volume %q of role %q and principal %q: %w", name, o.Role, o.Principal, errs.NotFound)
	}
	if err != nil {
		return nil, errors.Join(err, tenantfs.RemoveAll(trash))
	}
	return func() error { return tenantfs.RemoveAll(trash) }, nil
}
