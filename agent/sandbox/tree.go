package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"mezzo/agent/workdir"
	"mezzo/internal/atomicfile"
	"mezzo/internal/pristine"
	"mezzo/internal/tenantfs"
)

const (
	// runMode is the mode of a sandbox. The task's user becomes its owner when the task is launched.
	// The container's other users can read it, because an entry point may drop to one of them. The
	// host's users can't, because a directory above it has rootOnlyMode.
	runMode = 0o755
	// dirMode is the mode of intermediate directories, which other users may traverse but not list.
	dirMode = 0o711
	// rootOnlyMode is the mode of the parent directories of sandboxes. It keeps the
	// host's users out, because root in a container could leave a setuid file in its sandbox and
	// make the sandbox world-readable. Containers don't need to traverse these directories, because
	// the runtime mounts their sandboxes and volumes for them. JoinSiblings gives this mode to a higher directory instead.
	rootOnlyMode = 0o700
	// sharedMode is the mode of directories that several users write to, such as /tmp. The tasks of
	// a task group may run as different users.
	sharedMode = 0o777 | os.ModeSticky
)

// MakeAt creates the sandbox of a nested or standalone container, and the given subdirectories in
// it. dir is the sandbox's path relative to workDir. For a container nested in a task group, MakeAt
// also creates sharedDirs in the group's sandbox, writable by all tasks of the group.
func MakeAt(workDir, dir string, subdirs []string, group workdir.Run, sharedDirs []string) (err error) {
	root, err := os.OpenRoot(workDir)
	if err != nil {
		return fmt.Errorf("make sandbox %q: %w", dir, err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	parents.RLock()
	defer parents.RUnlock()
	if err = makeRootOnly(root, filepath.Dir(dir)); err == nil {
		err = makeDirs(root, dir, subdirs)
	}
	if err == nil {
		err = makeShared(root, group, sharedDirs)
	}
	if err != nil {
		return fmt.Errorf("make sandbox %q: %w", dir, err)
	}
	return nil
}

// makeRootOnly creates a directory that only root can enter. If the directory exists, its mode is corrected.
func makeRootOnly(root *os.Root, dir string) error {
	if err := root.MkdirAll(filepath.Dir(dir), dirMode); err != nil {
		return err
	}
	err := root.Mkdir(dir, rootOnlyMode)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	return root.Chmod(dir, rootOnlyMode)
}

// Remove removes a sandbox that MakeAt created, if it exists.
func Remove(workDir, dir string) (err error) {
	root, err := os.OpenRoot(workDir)
	if err != nil {
		return fmt.Errorf("remove sandbox %q: %w", dir, err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	if err := tenantfs.RemoveAllIn(root, dir); err != nil {
		return fmt.Errorf("remove sandbox %q: %w", dir, err)
	}
	return nil
}

// makeDirs creates a sandbox at dir, and the given subdirectories in it. If the container's
// temporary directory is among them, that one becomes world-writable.
func makeDirs(root *os.Root, dir string, subdirs []string) error {
	if err := mkdirExact(root, dir, runMode); err != nil {
		return err
	}
	// An earlier task with the same ID may have left symlinks here. A separate os.Root keeps them
	// from reaching the rest of the work_dir.
	sandboxRoot, err := root.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer sandboxRoot.Close()
	for _, d := range subdirs {
		if err := sandboxRoot.MkdirAll(d, runMode); err != nil {
			return err
		}
		if d != workdir.Tmp {
			continue
		}
		if err := sandboxRoot.Chmod(d, sharedMode); err != nil {
			return err
		}
	}
	return nil
}

// AddDirs creates subdirectories in the sandbox at path. It skips names that a file of any type already has.
func AddDirs(path string, subdirs []string) error {
	root, err := os.OpenRoot(path)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, d := range subdirs {
		if _, err := root.Lstat(d); err == nil {
			continue
		}
		if err := root.MkdirAll(d, runMode); err != nil {
			return fmt.Errorf("create the source of a volume in the sandbox: %w", err)
		}
	}
	return nil
}

// mkdirExact creates a directory with the given mode, whatever the umask is. An existing one keeps its mode.
func mkdirExact(root *os.Root, dir string, mode fs.FileMode) error {
	err := root.Mkdir(dir, mode)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return root.Chmod(dir, mode)
}

// ShareIfPristine makes a directory world-writable, unless a task has already changed it.
func ShareIfPristine(dir string) error {
	if isNew, err := pristine.Is(dir); err != nil || !isNew {
		return err
	}
	return os.Chmod(dir, sharedMode)
}

// sharing serializes makeShared. A directory gets its mode in several steps, and another task of the group must not fill or use it
// in between.
var sharing sync.Mutex

// makeShared creates world-writable directories in the sandbox of the task group r. sharedDirs
// are clean paths, relative to that sandbox.
func makeShared(root *os.Root, r workdir.Run, sharedDirs []string) error {
	if len(sharedDirs) == 0 {
		return nil
	}
	sharing.Lock()
	defer sharing.Unlock()
	for _, d := range sharedDirs {
		top, rest, isDeep := strings.Cut(d, "/")
		dir := filepath.Join(r.Runs(), string(r.Container), top) // r.Dir() could be a task's sandbox instead of the group's
		if err := root.MkdirAll(filepath.Dir(dir), dirMode); err != nil {
			return err
		}
		if err := mkdirExact(root, dir, pristine.Mode); err != nil {
			return err
		}
		if err := ShareIfPristine(filepath.Join(root.Name(), dir)); err != nil {
			return err
		}
		if !isDeep {
			continue
		}
		if err := makeSharedBelow(root, dir, rest); err != nil {
			return fmt.Errorf("create %q in the sandbox of the group: %w", d, err)
		}
	}
	return nil
}

// makeSharedBelow creates the missing directories of the path rest in top, and makes them world-writable. Running tasks
// can write to top, so it follows no symlink that leads out of top. It skips what a task has changed, but a task that swaps a new
// directory for a symlink can have the mode applied to another of the group's files in top.
func makeSharedBelow(root *os.Root, top, rest string) error {
	topRoot, err := root.OpenRoot(top)
	if err != nil {
		return err
	}
	defer topRoot.Close()
	dir := ""
	for name := range strings.SplitSeq(rest, "/") {
		dir = filepath.Join(dir, name)
		err := topRoot.Mkdir(dir, pristine.Mode)
		if err == nil || isPristineIn(topRoot, dir) { // the previous agent may have died before its Chmod
			err = topRoot.Chmod(dir, sharedMode)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// isPristineIn reports whether dir is a directory in root that no task has changed.
func isPristineIn(root *os.Root, dir string) bool {
	f, err := root.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	isNew, err := pristine.Is(fmt.Sprintf("/proc/self/fd/%d/.", f.Fd()))
	return err == nil && isNew
}

// Make creates the sandbox of an executor or task with the given subdirectories, and returns the
// sandbox's path. Each container started for an executor is a separate run, and Make points the
// executor's "latest" symlink to this one. For a task in a task group, Make also creates sharedDirs
// in the group's sandbox, writable by all tasks of the group. Make is idempotent.
func Make(workDir string, r workdir.Run, subdirs, sharedDirs []string) (path string, err error) {
	if err := r.Validate(); err != nil {
		return "", fmt.Errorf("make sandbox: %w", err)
	}
	path = r.Path(workDir)
	root, err := os.OpenRoot(workDir)
	if err != nil {
		return "", fmt.Errorf("make sandbox %q: %w", path, err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	parents.RLock()
	defer parents.RUnlock()
	if err := makeRun(root, r, subdirs, sharedDirs); err != nil {
		return "", fmt.Errorf("make sandbox %q: %w", path, err)
	}
	return path, nil
}

// makeRun does the work of Make inside root, the opened work_dir.
func makeRun(root *os.Root, r workdir.Run, subdirs, sharedDirs []string) error {
	if err := makeRootOnly(root, r.Runs()); err != nil {
		return err
	}
	if err := root.MkdirAll(filepath.Dir(r.Dir()), dirMode); err != nil {
		return err
	}
	if err := makeDirs(root, r.Dir(), subdirs); err != nil {
		return err
	}
	if err := makeShared(root, r, sharedDirs); err != nil {
		return err
	}
	link := filepath.Join(r.Runs(), workdir.Latest)
	if to, err := root.Readlink(link); err == nil && to == string(r.Container) {
		return nil
	}
	// Tasks of a group may do this at the same time, each with its own directory.
	return atomicfile.Replace(root, link, r.Dir(), func(temp string) error { return root.Symlink(string(r.Container), temp) })
}
