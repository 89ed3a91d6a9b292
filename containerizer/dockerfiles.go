package containerizer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// addDockerFiles gives a DOCKER container the two files that Docker adds to each image: /.dockerenv, by which programs
// recognize a container, and the link /etc/mtab. It writes them to the empty directory for the container's changes,
// before anything mounts that. So no path of the image is followed.
func addDockerFiles(s *Spec, base *launchBase, users *userMapping) error {
	if !s.Docker || len(layerDirs(base.root)) == 0 {
		return nil
	}
	upper, err := os.OpenRoot(base.root.(snapshot).upperDir())
	if err != nil {
		return err
	}
	defer upper.Close()
	root := int(users.hostID(0))
	err = errors.Join(upper.WriteFile(".dockerenv", nil, 0o755), upper.Lchown(".dockerenv", root, root))
	// The new directory hides the type, owner and mode of the image's /etc, so it must have the same.
	if base.found.plainEtc {
		err = errors.Join(err, upper.Mkdir("etc", 0o755), upper.Chmod("etc", 0o755), upper.Lchown("etc", root, root),
			upper.Symlink("/proc/mounts", "etc/mtab"), upper.Lchown("etc/mtab", root, root))
	}
	if err != nil {
		return fmt.Errorf("add /.dockerenv and /etc/mtab: %w", err)
	}
	return nil
}

// isPlainDir reports whether path is a directory of root with the mode 755.
func isPlainDir(path string) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}
	st := info.Sys().(*syscall.Stat_t)
	return info.Mode() == fs.ModeDir|0o755 && st.Uid == 0 && st.Gid == 0
}
