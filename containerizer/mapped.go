package containerizer

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/mount"
	"golang.org/x/sys/unix"

	"mezzo/containerizer/daemon"
	"mezzo/containerizer/hostids"
	"mezzo/containerizer/lowports"
)

// The file system of an image for a container in a user namespace. containerd describes it as an overlay of
// the image's layers, which all containers share, and of a directory for the container's changes. The layers
// are mounted once more, with mapped owners, and the overlay uses these mounts.

// sys returns the place of the host's /sys, read-only and without what is mounted in it.
func (p pins) sys() string { return filepath.Join(string(p), "sys") }

// bindRoot binds /sys and the layers of an image for a container with the users u. It returns the image's file
// system with the layers at their new places.
func (p pins) bindRoot(image snapshot, u *users) (snapshot, error) {
	if err := os.MkdirAll(string(p), 0o700); err != nil {
		return nil, err
	}
	const inert = unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NODEV
	sys := unix.MountAttr{Attr_set: inert | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NOEXEC}
	if err := bindDir("/sys", p.sys(), sys, nil); err != nil {
		return nil, err
	}
	for _, dir := range changes(image) {
		var st unix.Stat_t
		err := unix.Stat(dir, &st)
		if err == nil && st.Uid < hostids.Size && st.Gid < hostids.Size { // it is the container's root directory
			err = os.Lchown(dir, int(u.host(st.Uid)), int(u.host(st.Gid)))
		}
		if err != nil {
			return nil, err
		}
	}
	n := 0
	return mapImage(image, func(layer string) (string, error) {
		at := filepath.Join(string(p), fmt.Sprint("layer", n))
		n++
		return at, bindDir(layer, at, unix.MountAttr{Attr_set: inert}, u)
	})
}

// mapImage returns the file system of an image in which each layer's directory is replaced by what layer
// returns for it.
func mapImage(image snapshot, layer func(dir string) (string, error)) (snapshot, error) {
	if len(image) != 1 || image[0].Type != "overlay" && image[0].Type != "bind" {
		return nil, fmt.Errorf("containerd's snapshotter makes no overlay but %v", image)
	}
	m := image[0]
	m.Options = slices.Clone(m.Options)
	for i, option := range m.Options {
		list, ok := strings.CutPrefix(option, "lowerdir=")
		if !ok {
			continue
		}
		layers := strings.Split(list, ":")
		for j := range layers {
			var err error
			if layers[j], err = layer(layers[j]); err != nil {
				return nil, err
			}
		}
		m.Options[i] = "lowerdir=" + strings.Join(layers, ":")
	}
	return snapshot{m}, nil
}

// changes returns the directory that receives the container's changes to its image.
func changes(image snapshot) (dirs []string) {
	for _, m := range image {
		if m.Type == "bind" { // an image without layers
			dirs = append(dirs, m.Source)
		}
		for _, option := range m.Options {
			if dir, ok := strings.CutPrefix(option, "upperdir="); ok {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// bindDir mounts the directory from, without what is mounted in it, at a new directory. Its files belong to u.
func bindDir(from, at string, attr unix.MountAttr, u *users) error {
	tree, err := cloneDir(from, attr, u)
	if err != nil {
		return err
	}
	defer tree.Close()
	if err := os.Mkdir(at, 0o700); err != nil {
		return err
	}
	return os.NewSyscallError("move_mount",
		unix.MoveMount(int(tree.Fd()), "", unix.AT_FDCWD, at, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// cloneDir returns a new mount of a directory that is not visible anywhere yet.
func cloneDir(dir string, attr unix.MountAttr, u *users) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, os.NewSyscallError("open_tree", err))
	}
	tree := os.NewFile(uintptr(fd), dir)
	attr.Propagation = unix.MS_PRIVATE
	u.mapMount(&attr)
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &attr); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", dir, os.NewSyscallError("mount_setattr", err)), tree.Close())
	}
	return tree, nil
}

// openHostIDs decides whether this machine can run containers in user namespaces without breaking images,
// and logs the decision. The table is nil if containers have the host's users.
func openHostIDs(cfg Config, v daemon.Version, log *slog.Logger) (*hostids.Table, error) {
	if cfg.UserNamespaces == UsersOff {
		return nil, nil
	}
	missing := v.CheckUsers()
	if missing == nil {
		missing = tryUsers(cfg.StateDir)
	}
	if missing == nil {
		missing = lowports.Permit(hostids.Lowest, hostids.Highest)
	}
	switch {
	case missing == nil:
		log.Info("root in a container with an image is an ordinary user of this machine")
		return hostids.Open(filepath.Join(cfg.StateDir, "hostids"))
	case cfg.UserNamespaces == UsersRequired:
		return nil, fmt.Errorf("--user_namespaces=required: this machine can't run containers in user namespaces: %w", missing)
	}
	log.Warn("root in a container is root of this machine: it can't run containers in user namespaces", "err", missing)
	return nil, nil
}

// tryUsers returns an error if the machine can't run containers in user namespaces. It mounts an image with
// mapped layers, as for a container.
func tryUsers(stateDir string) (err error) {
	u, err := newUsers(hostids.Size)
	if err != nil {
		return err
	}
	defer u.close()
	dir, err := os.MkdirTemp(stateDir, "try-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	for _, name := range []string{"layer", "upper", "work", "root"} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			return err
		}
	}
	places := pins(filepath.Join(dir, "pins"))
	defer func() { err = errors.Join(err, places.release()) }()
	image, err := places.bindRoot(snapshot{{Type: "overlay", Source: "overlay", Options: []string{
		"lowerdir=" + dir + "/layer", "upperdir=" + dir + "/upper", "workdir=" + dir + "/work",
	}}}, u)
	if err == nil {
		err = mount.All(image, dir+"/root")
	}
	if err != nil {
		return fmt.Errorf("an overlay of idmapped mounts needs Linux 5.19 or later, and a file system such as ext4, xfs or btrfs: %w", err)
	}
	return mount.UnmountAll(dir+"/root", 0)
}
