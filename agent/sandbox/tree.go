package sandbox

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"mezzo/agent/workdir"
)

const (
	// runMode is the mode of a sandbox. The launch makes the task's user its owner.
	runMode = 0o750
	// dirMode is the mode of the directories above those with closedMode.
	dirMode = 0o711
	// closedMode is the mode of the directories that hold sandboxes and volumes. Root in a container may leave
	// a setuid file there, and open its sandbox to everybody: so users of the host must not get that far.
	// Containers don't need to pass through these directories, because the runtime mounts what they may see.
	closedMode = 0o700
	// sharedMode is the mode of directories that several users write in, such as /tmp: the tasks
	// of a group may have different users.
	sharedMode = 0o777 | os.ModeSticky
)

// MakeAt makes the sandbox of a nested or standalone container at dir below workDir, with
// the directories dirs in it. If the container is nested in a task group, group is the group's
// sandbox, and shared lists directories to make there that all its tasks can write in.
func MakeAt(workDir, dir string, dirs []string, group workdir.Run, shared []string) (err error) {
	root, err := os.OpenRoot(workDir)
	if err != nil {
		return fmt.Errorf("make sandbox %q: %w", dir, err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	if err = makeClosed(root, filepath.Dir(dir)); err == nil {
		err = makeDirs(root, dir, dirs)
	}
	if err == nil {
		err = makeShared(root, group, shared)
	}
	if err != nil {
		return fmt.Errorf("make sandbox %q: %w", dir, err)
	}
	return nil
}

// makeClosed makes a directory that only root can enter. One that an earlier release made for all users
// is closed once it is empty: until then, containers of that release may need it.
func makeClosed(root *os.Root, dir string) error {
	if err := root.MkdirAll(filepath.Dir(dir), dirMode); err != nil {
		return err
	}
	err := root.Mkdir(dir, closedMode)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	if in, err := fs.ReadDir(root.FS(), dir); err != nil || len(in) > 0 {
		return err
	}
	return root.Chmod(dir, closedMode)
}

// Remove removes a sandbox that MakeAt made, if it exists.
func Remove(workDir, dir string) (err error) {
	root, err := os.OpenRoot(workDir)
	if err != nil {
		return fmt.Errorf("remove sandbox %q: %w", dir, err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	if err := root.RemoveAll(dir); err != nil {
		return fmt.Errorf("remove sandbox %q: %w", dir, err)
	}
	return nil
}

// makeDirs makes a sandbox and the directories in it.
func makeDirs(root *os.Root, dir string, dirs []string) error {
	if err := root.MkdirAll(dir, runMode); err != nil {
		return err
	}
	// An earlier task with the same ID may have left links here. They must not lead to the rest of the work_dir.
	inside, err := root.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer inside.Close()
	for _, d := range dirs {
		if err := inside.MkdirAll(d, runMode); err != nil {
			return err
		}
		if d != workdir.Tmp {
			continue
		}
		if err := inside.Chmod(d, sharedMode); err != nil {
			return err
		}
	}
	return nil
}

// makeShared makes directories in the group's sandbox r that all its tasks can write in.
func makeShared(root *os.Root, r workdir.Run, shared []string) error {
	for _, d := range shared {
		dir := filepath.Join(r.Runs(), string(r.Container), d)
		if err := root.MkdirAll(dir, runMode); err != nil {
			return err
		}
		if err := root.Chmod(dir, sharedMode); err != nil {
			return err
		}
	}
	return nil
}

// Make makes the sandbox of a run, with the directories dirs in it, and returns its path. It
// points the executor's link "latest" to this run. For a task in a group, shared lists
// directories to make in the group's sandbox that all its tasks can write in.
func Make(workDir string, r workdir.Run, dirs, shared []string) (path string, err error) {
	if err := r.Validate(); err != nil {
		return "", fmt.Errorf("make sandbox: %w", err)
	}
	path = r.Path(workDir)
	root, err := os.OpenRoot(workDir)
	if err != nil {
		return "", fmt.Errorf("make sandbox %q: %w", path, err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	if err := makeRun(root, r, dirs, shared); err != nil {
		return "", fmt.Errorf("make sandbox %q: %w", path, err)
	}
	return path, nil
}

func makeRun(root *os.Root, r workdir.Run, dirs, shared []string) error {
	if err := makeClosed(root, r.Runs()); err != nil {
		return err
	}
	if err := root.MkdirAll(filepath.Dir(r.Dir()), dirMode); err != nil {
		return err
	}
	if err := makeDirs(root, r.Dir(), dirs); err != nil {
		return err
	}
	if err := makeShared(root, r, shared); err != nil {
		return err
	}
	// Make a new link and rename it over the old one, so that the link exists at any time.
	link := filepath.Join(r.Runs(), workdir.Latest)
	if to, err := root.Readlink(link); err == nil && to == string(r.Container) {
		return nil
	}
	// Tasks of a group may do this at the same time, so each needs its own name for the new link.
	fresh := link + "." + string(r.Container)
	if r.Task != "" {
		sum := sha256.Sum256([]byte(r.Task)) // a hash, because the ID alone may fill the longest file name
		fresh += "." + hex.EncodeToString(sum[:6])
	}
	if err := root.Remove(fresh); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := root.Symlink(string(r.Container), fresh); err != nil {
		return err
	}
	return root.Rename(fresh, link)
}
