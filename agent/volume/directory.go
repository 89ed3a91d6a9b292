package volume

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"mezzo/agent/sandbox"
	"mezzo/agent/workdir"
	"mezzo/internal/atomicfile"
	"mezzo/internal/tenantfs"
)

const (
	// dirMode lets other users traverse a directory, but not list it.
	dirMode = 0o711
	// rootOnlyMode keeps the host's users away from volumes, in which root in a container could leave a setuid file.
	rootOnlyMode = 0o700
)

// makePersistent creates the directory of a new persistent volume. If the directory exists, the volume was
// forgotten without being destroyed. As in Mesos, it then keeps its data.
func makePersistent(path string) (foundData bool, err error) {
	if err := ensureRoleDir(filepath.Dir(path)); err != nil {
		return false, fmt.Errorf("make volume %q: %w", path, err)
	}
	root := filepath.Join(path, "../../../..") // the role's directory, "roles" and "volumes" may be new too
	if _, err = os.Lstat(path); err == nil {
		err = syncUpTo(root, filepath.Dir(path)) // an earlier attempt may have ended just before that
	} else { // Only the loop creates these, and the file system of a PATH disk may not support keepExisting.
		err = create(trashBeside(path), makePristine, func(staged string) error { return publish(root, staged, path, replaceEmpty) })
	}
	if err != nil {
		return false, fmt.Errorf("make volume %q: %w", path, err)
	}
	return hasData(path)
}

// missingAdvice ends errors about a volume whose data is not where it was.
const missingAdvice = "mount its disk or restore its data; to begin with an empty volume, destroy it and create it again"

// CheckExists returns an error unless the directory of a volume exists.
func CheckExists(path string) error {
	if err := checkDir(path); err != nil {
		return fmt.Errorf("%w; %s", err, missingAdvice)
	}
	return nil
}

// preparePersistent readies a persistent volume for a launch. A shared volume is made world-writable before its
// first use. A missing directory is an error, because a database would take an empty one for its first start.
func preparePersistent(path string, shared bool) error {
	if err := CheckExists(path); err != nil {
		return err
	}
	if err := ensureRoleDir(filepath.Dir(path)); err != nil || !shared {
		return err
	}
	if err := sandbox.ShareIfPristine(path); err != nil {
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

// removePersistent removes a persistent volume in two steps. It renames the directory, which frees the
// path immediately, and returns a function that the caller must run to delete the data, which can be
// slow.
//
// If even the role's directory is missing, the disk may not be mounted, and the data could return. That
// is an error, unless replace is set because a new volume is waiting for the path.
func removePersistent(path string, replace bool) (deleteData func() error, err error) {
	trash := trashBeside(path)
	if err := os.Rename(path, trash); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove volume %q: %w", path, err)
	}
	if err := atomicfile.SyncDir(filepath.Dir(path)); err != nil && (!replace || !errors.Is(err, fs.ErrNotExist)) {
		return nil, fmt.Errorf("remove volume %q: %w", path, err)
	}
	return func() error { return tenantfs.RemoveAll(trash) }, nil
}
