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
	"mezzo/internal/errs"
)

// Named volumes outlive the tasks that use them. Only root can enter the directory of all
// named volumes: a task sees only the volumes that are mounted for it.

// namedPattern matches the directories of named volumes, except those that are being removed.
const namedPattern = "@*/@*/*"

// MaxNamed is how many named volumes an agent may have.
const MaxNamed = 1000

// EnsureNamed creates the directory of a named volume in its owner's directory dir, unless it exists. The
// argument free is the share of the disk, from 0 to 1, that must be free for a new volume.
//
// Errors: errs.Exhausted.
func EnsureNamed(workDir, dir, name string, free float64) error {
	place := filepath.Join(dir, name)
	if _, err := os.Lstat(place); err == nil {
		return nil
	}
	root := workdir.NamedRoot(workDir)
	if err := os.MkdirAll(filepath.Dir(root), dirMode); err != nil {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	if err := os.Mkdir(root, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	const fix = "remove some that are not needed, with `mezzo volumes rm`"
	if all, err := fs.Glob(os.DirFS(root), namedPattern); err != nil || len(all) >= MaxNamed {
		return errors.Join(err, fmt.Errorf("make volume %q: the agent already has %d named volumes; %s: %w", name, len(all), fix, errs.Exhausted))
	}
	var st unix.Statfs_t
	if err := unix.Statfs(root, &st); err != nil {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	if float64(st.Bavail) < free*float64(st.Blocks) {
		return fmt.Errorf("make volume %q: less than %.0f %% of the agent's disk are free, %s: %w", name, 100*free, fix, errs.Exhausted)
	}
	if err := os.MkdirAll(place, 0o700); err != nil {
		return fmt.Errorf("make volume %q: %w", name, err)
	}
	return nil
}

// NamedVolume is an existing named volume.
type NamedVolume struct {
	workdir.Owner
	Name string
	Path string // directory of its data
}

// ListNamed returns all named volumes. A very long name of an owner is cut.
func ListNamed(workDir string) (all []NamedVolume, err error) {
	places, err := fs.Glob(os.DirFS(workdir.NamedRoot(workDir)), namedPattern)
	for _, place := range places {
		parts := strings.Split(place, "/")
		all = append(all, NamedVolume{
			workdir.NamedOwner(parts[0], parts[1]), parts[2], filepath.Join(workdir.NamedRoot(workDir), place, "data"),
		})
	}
	return all, err
}

// RemoveNamed removes a named volume: it renames the volume at once, and the returned function rest
// deletes the data.
//
// Errors: errs.NotFound.
func RemoveNamed(workDir string, o workdir.Owner, name string) (rest func() error, err error) {
	if name == "" || name != filepath.Base(name) || strings.HasPrefix(name, ".") {
		return nil, fmt.Errorf("volume %q: %w", name, errs.NotFound)
	}
	place := filepath.Join(workdir.Named(workDir, o), name)
	gone, err := os.MkdirTemp(workdir.NamedRoot(workDir), ".gone-")
	if err == nil {
		err = os.Rename(place, filepath.Join(gone, "data"))
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("volume %q of role %q and principal %q: %w", name, o.Role, o.Principal, errs.NotFound)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(gone))
	}
	return func() error { return os.RemoveAll(gone) }, nil
}
