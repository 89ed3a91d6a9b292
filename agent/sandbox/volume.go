package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"mezzo/agent/workdir"
)

// MakeVolume makes the directory of a new volume. A new volume never exposes the data of
// an earlier volume with the same name: that data is renamed first. A whole disk is used as
// it is.
func MakeVolume(path string, whole bool, now time.Time) error {
	if whole {
		return checkDir(path)
	}
	if entries, err := os.ReadDir(path); err == nil && len(entries) > 0 {
		aside := filepath.Join(filepath.Dir(path), fmt.Sprintf(".aside-%s-%d", filepath.Base(path), now.UnixNano()))
		if err := os.Rename(path, aside); err != nil {
			return fmt.Errorf("make volume %q: %w", path, err)
		}
	}
	return EnsureVolume(path, false)
}

// EnsureVolume makes the directory of a volume if it does not exist. Every user can write to a shared one.
func EnsureVolume(path string, shared bool) error {
	if err := closeRole(filepath.Dir(path)); err != nil {
		return fmt.Errorf("make volume %q: %w", path, err)
	}
	if err := os.Mkdir(path, runMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make volume %q: %w", path, err)
	}
	if err := checkDir(path); err != nil || !shared {
		return err
	}
	if err := os.Chmod(path, sharedMode); err != nil {
		return fmt.Errorf("share volume: %w", err)
	}
	return nil
}

// closeRole makes the directory of a role's volumes, which only root can enter (see closedMode). It leaves
// other directories alone: a volume that is a whole disk is mounted where the operator chose.
func closeRole(dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), dirMode); err != nil {
		return err
	}
	if err := os.Mkdir(dir, closedMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if !workdir.HoldsVolumes(dir) {
		return nil
	}
	return os.Chmod(dir, closedMode)
}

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

// RemoveVolume removes a volume: it renames the directory at once, and the returned function rest deletes
// the data.
func RemoveVolume(path string, whole bool, now time.Time) (rest func() error, err error) {
	if whole {
		entries, err := os.ReadDir(path)
		if err != nil {
			return nil, fmt.Errorf("remove volume %q: %w", path, err)
		}
		return func() (all error) {
			for _, e := range entries {
				all = errors.Join(all, os.RemoveAll(filepath.Join(path, e.Name())))
			}
			return all
		}, nil
	}
	gone := filepath.Join(filepath.Dir(path), fmt.Sprintf(".gone-%s-%d", filepath.Base(path), now.UnixNano()))
	if err := os.Rename(path, gone); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return func() error { return nil }, nil
		}
		return nil, fmt.Errorf("remove volume %q: %w", path, err)
	}
	return func() error { return os.RemoveAll(gone) }, nil
}
