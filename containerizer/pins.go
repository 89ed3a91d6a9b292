package containerizer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// pins is the path of a container's staging directory for mounts. (It is unrelated to pinning an
// image.) Mount sources are held as file descriptors so that they can't be swapped (see source.go),
// but the runtime accepts only paths. So while the runtime creates the container, the sources are
// bind-mounted in this directory, which only root can modify, under the names 0, 1, 2, …
//
// The directory is under /run to protect the volumes' data. If the agent is killed during a launch
// and somebody then deletes the agent's directories, the deletion can't descend into these mounts.
type pins string

// at returns the mount point for source i.
func (p pins) at(i int) string { return filepath.Join(string(p), fmt.Sprint(i)) }

// bind mounts each source i at p.at(i) or, if the source is nested, inside its parent. It first
// removes anything left over from an earlier attempt.
func (p pins) bind(all sources) error {
	if err := p.release(); err != nil || len(all) == 0 {
		return err
	}
	if err := os.MkdirAll(string(p), 0o700); err != nil {
		return fmt.Errorf("bind the container's volumes: %w", err)
	}
	order := make([]int, len(all))
	for i := range order {
		order[i] = i
	}
	// Parents must be mounted before the sources nested in them. Sorting by the length of the target
	// ensures that.
	slices.SortStableFunc(order, func(a, b int) int { return len(all[a].Target) - len(all[b].Target) })
	trees := make([]*os.File, len(all))
	for _, i := range order {
		tree, err := all[i].clone()
		if err == nil {
			defer tree.Close()
			if trees[i] = tree; all[i].parent < 0 {
				err = p.attach(tree, i)
			} else {
				err = all[i].attachInside(tree, all[all[i].parent], trees[all[i].parent])
			}
		}
		if err != nil {
			return errors.Join(fmt.Errorf("bind %q: %w", all[i].Source, err), p.release())
		}
	}
	return nil
}

// attach creates the mount point p.at(i) and attaches the detached mount tree to it.
func (p pins) attach(tree *os.File, i int) error {
	st, err := tree.Stat()
	if err != nil {
		return err
	}
	if st.IsDir() {
		err = os.Mkdir(p.at(i), 0o700)
	} else {
		err = os.WriteFile(p.at(i), nil, 0o600)
	}
	if err != nil {
		return err
	}
	return os.NewSyscallError("move_mount",
		unix.MoveMount(int(tree.Fd()), "", unix.AT_FDCWD, p.at(i), unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// release unmounts the binds and removes the directory. It is idempotent.
func (p pins) release() error {
	entries, err := os.ReadDir(string(p))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		at := filepath.Join(string(p), e.Name())
		e := unix.Unmount(at, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		if e != nil && !errors.Is(e, unix.EINVAL) { // EINVAL: nothing is mounted there
			err = errors.Join(err, os.NewSyscallError("umount", e))
			continue
		}
		err = errors.Join(err, os.Remove(at)) // not RemoveAll, which could delete a volume's data
	}
	if err == nil {
		err = os.Remove(string(p))
	}
	if err != nil {
		return fmt.Errorf("unmount the container's volumes: %w", err)
	}
	return nil
}
