package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"mezzo/agent/workdir"
	"mezzo/internal/pristine"
)

// MakeVolume creates the directory of a new persistent volume. If an earlier volume left data at
// path, that directory is renamed first, so that the new volume never exposes it. If wholeDisk is
// set, the volume is an entire MOUNT disk, which must exist and is used as it is.
func MakeVolume(path string, wholeDisk bool, now time.Time) error {
	if wholeDisk {
		return checkDir(path)
	}
	if entries, err := os.ReadDir(path); err == nil && len(entries) > 0 {
		aside := filepath.Join(filepath.Dir(path), fmt.Sprintf(".aside-%s-%d", filepath.Base(path), now.UnixNano()))
		if err := os.Rename(path, aside); err != nil {
			return fmt.Errorf("make volume %q: %w", path, err)
		}
	}
	const shared = false // a shared volume gets its mode later, when a launch calls EnsureVolume
	return EnsureVolume(path, shared)
}

// EnsureVolume creates the directory of a persistent volume if it does not exist. A shared volume is
// made world-writable before its first use.
func EnsureVolume(path string, shared bool) error {
	if err := ensureRoleDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("make volume %q: %w", path, err)
	}
	err := os.Mkdir(path, pristine.Mode)
	if err == nil {
		err = os.Chmod(path, pristine.Mode) // Mkdir applies the umask
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make volume %q: %w", path, err)
	}
	if err := checkDir(path); err != nil || !shared {
		return err
	}
	if err := shareIfPristine(path); err != nil {
		return fmt.Errorf("share volume: %w", err)
	}
	return nil
}

// ensureRoleDir creates dir, the parent directory of a volume, so that only root can enter it.
// Normally dir holds the volumes of one role, and its mode is corrected if it already exists. The
// parent of a whole-disk volume is a directory of the operator's choice, and keeps its mode.
func ensureRoleDir(dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), dirMode); err != nil {
		return err
	}
	if err := os.Mkdir(dir, rootOnlyMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if !workdir.HoldsVolumes(dir) {
		return nil
	}
	return os.Chmod(dir, rootOnlyMode)
}

// checkDir returns an error unless path is a directory. A symlink to a directory is rejected.
func checkDir(path string) error {
	st, err := os.Lstat(path)
	if err != nil {
		return fmt.Errorf("volume %q: %w", path, err)
	}
	if !st.IsDir() {
		return fmt.Errorf("volume %q is not a directory: %w", path, fs.ErrInvalid)
	}
	return nil
}

// RemoveVolume removes a persistent volume in two steps. It renames the directory, which frees the
// path immediately, and returns a function that the caller must run to delete the data, which can be
// slow. If wholeDisk is set, nothing is renamed, and the function deletes the disk's current entries
// in place.
func RemoveVolume(path string, wholeDisk bool, now time.Time) (deleteData func() error, err error) {
	if wholeDisk {
		entries, err := os.ReadDir(path)
		if err != nil {
			return nil, fmt.Errorf("remove volume %q: %w", path, err)
		}
		return func() (joined error) {
			for _, e := range entries {
				joined = errors.Join(joined, os.RemoveAll(filepath.Join(path, e.Name())))
			}
			return joined
		}, nil
	}
	trash := filepath.Join(filepath.Dir(path), fmt.Sprintf("%s%s-%d", trashPrefix, filepath.Base(path), now.UnixNano()))
	if err := os.Rename(path, trash); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return func() error { return nil }, nil // already removed
		}
		return nil, fmt.Errorf("remove volume %q: %w", path, err)
	}
	return func() error { return os.RemoveAll(trash) }, nil
}
