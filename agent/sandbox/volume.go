package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"mezzo/agent/workdir"
	"mezzo/internal/atomicfile"
	"mezzo/internal/pristine"
	"mezzo/internal/tenantfs"
)

// MakeVolume creates the directory of a new persistent volume. If the directory exists, the volume was
// forgotten without being destroyed. As in Mesos, it then keeps its data.
func MakeVolume(path string) (foundData bool, err error) {
	if err := ensureRoleDir(filepath.Dir(path)); err != nil {
		return false, fmt.Errorf("make volume %q: %w", path, err)
	}
	err = os.Mkdir(path, pristine.Mode)
	if err == nil {
		err = os.Chmod(path, pristine.Mode) // Mkdir applies the umask
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return false, fmt.Errorf("make volume %q: %w", path, err)
	}
	dir := path
	for range 4 { // the role's directory, "roles" and "volumes" may be new too
		dir = filepath.Dir(dir)
		if err := atomicfile.SyncDir(dir); err != nil {
			return false, fmt.Errorf("make volume %q: %w", path, err)
		}
	}
	return hasData(path)
}

// missingAdvice ends errors about a volume whose data is not where it was.
const missingAdvice = "mount its disk or restore its data; to begin with an empty volume, destroy it and create it again"

// CheckVolume returns an error unless the directory of a persistent volume exists.
func CheckVolume(path string) error {
	if err := checkDir(path); err != nil {
		return fmt.Errorf("%w; %s", err, missingAdvice)
	}
	return nil
}

// PrepareVolume readies a persistent volume for a launch. A shared volume is made world-writable before its
// first use. A missing directory is an error, because a database would take an empty one for its first start.
func PrepareVolume(path string, shared bool) error {
	if err := CheckVolume(path); err != nil {
		return err
	}
	if err := ensureRoleDir(filepath.Dir(path)); err != nil || !shared {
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
// slow.
//
// If even the role's directory is missing, the disk may not be mounted, and the data could return. That
// is an error, unless replace is set because a new volume is waiting for the path.
func RemoveVolume(path string, replace bool, now time.Time) (deleteData func() error, err error) {
	// The name leaves out the ID, which may already be as long as a file name can be.
	trash := filepath.Join(filepath.Dir(path), fmt.Sprintf("%svolume-%d", trashPrefix, now.UnixNano()))
	if err := os.Rename(path, trash); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove volume %q: %w", path, err)
	}
	if err := atomicfile.SyncDir(filepath.Dir(path)); err != nil && (!replace || !errors.Is(err, fs.ErrNotExist)) {
		return nil, fmt.Errorf("remove volume %q: %w", path, err)
	}
	return func() error { return tenantfs.RemoveAll(trash) }, nil
}
