package tenantfs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/mount"
	"golang.org/x/sys/unix"

	"mezzo/internal/setns"
)

// Examine mounts a snapshot of containerd as ro,nosuid,nodev,noexec, and calls use with a path to it. The path ends with
// a slash, and works only in this process and during the call.
//
// The mount is made in a new directory in scratch that only root can enter, and is detached before use runs. So no other
// process can reach it, and it ends with this one.
func Examine(scratch string, snapshot []mount.Mount, use func(dir string) error) error {
	fd, err := mountDetached(scratch, snapshot)
	if err != nil {
		return fmt.Errorf("mount the image: %w", err)
	}
	defer unix.Close(fd)
	const want = unix.ST_RDONLY | unix.ST_NOSUID | unix.ST_NODEV | unix.ST_NOEXEC
	var st unix.Statfs_t
	if err := unix.Fstatfs(fd, &st); err != nil || st.Flags&want != want {
		return errors.Join(errors.New("the image's mount is not ro,nosuid,nodev,noexec"), err)
	}
	return use(procPath(fd) + "/")
}

// mountDetached returns a descriptor that is the only way to a read-only mount of a snapshot.
func mountDetached(scratch string, snapshot []mount.Mount) (fd int, err error) {
	if len(snapshot) != 1 {
		return -1, fmt.Errorf("the snapshot has %d mounts, and not one", len(snapshot))
	}
	if err := os.MkdirAll(scratch, 0o711); err != nil {
		return -1, err
	}
	private, err := os.MkdirTemp(scratch, "") // with the mode 0700
	if err != nil {
		return -1, err
	}
	target := filepath.Join(private, "image")
	defer os.Remove(private) // both fail only while another mount has a copy of this one, and then stay empty
	defer os.Remove(target)
	if err := os.Mkdir(target, 0o700); err != nil {
		return -1, err
	}
	m := readOnly(snapshot[0])
	mountErr := m.Mount(target) // a bind mount can fail after its first step
	fd, err = unix.Open(target, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	unmountErr := unix.Unmount(target, unix.MNT_DETACH)
	switch {
	case err != nil:
		return -1, os.NewSyscallError("open", err)
	case mountErr != nil:
		return -1, errors.Join(mountErr, unix.Close(fd))
	case unmountErr != nil:
		return -1, errors.Join(os.NewSyscallError("umount", unmountErr), unix.Close(fd))
	}
	return fd, nil
}

// readOnly returns m with the options for Examine. The writable layer of an overlay becomes its topmost lower one.
func readOnly(m mount.Mount) mount.Mount {
	options, layers := []string{"ro", "nosuid", "nodev", "noexec"}, []string{}
	for _, option := range m.Options {
		switch key, value, _ := strings.Cut(option, "="); key {
		case "upperdir":
			layers = slices.Insert(layers, 0, value)
		case "lowerdir":
			layers = append(layers, value)
		case "workdir", "volatile", "fsync", "uidmap", "gidmap", "rw", "suid", "dev", "exec":
		default:
			options = append(options, option)
		}
	}
	if len(layers) > 0 {
		options = append(options, "lowerdir="+strings.Join(layers, ":"))
	}
	m.Options = options
	return m
}

// AsRoot returns the mounts of a snapshot as a container's root file system, in which no device node can be opened.
// setuid programs keep working there; containerd mounts it in a directory that the machine's users can't enter.
func AsRoot(snapshot []mount.Mount) []mount.Mount {
	root := slices.Clone(snapshot)
	for i, m := range root {
		root[i].Options = append(slices.Clone(m.Options), "nodev")
	}
	return root
}

// DenyDevices makes sure that the root file system of a container's first process is nodev. Call it before the container's
// command starts. The runtime drops the option of AsRoot when it makes a root read-only, unless a user namespace locks it.
func DenyDevices(pid uint32) error {
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("open", err)
	}
	defer unix.Close(root)
	var st unix.Statfs_t
	if err := unix.Fstatfs(root, &st); err != nil || st.Flags&unix.ST_NODEV != 0 {
		return os.NewSyscallError("statfs", err)
	}
	return setns.Mounts(fmt.Sprintf("/proc/%d/ns/mnt", pid), func() error {
		attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NODEV}
		return os.NewSyscallError("mount_setattr", unix.MountSetattr(root, "", unix.AT_EMPTY_PATH, &attr))
	})
}
