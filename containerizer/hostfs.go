package containerizer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// A container without an image sees the host's files. Its root is not the host's root directory, but
// an almost empty, read-only directory into which each of the host's top-level directories is
// bind-mounted: /etc, /home, /usr, …
//
// Bind-mounting / onto a directory of the host would be dangerous: a program that cleans up that
// directory would delete the host's files. The bind mounts are not recursive, because each container
// would otherwise hold the mounts of all other containers.

// kernelDirs are the mount points of the kernel's pseudo file systems. Each container gets its own.
var kernelDirs = []string{"/proc", "/sys", "/dev"}

// makeHostRoot creates dir as a skeleton of the host's root: it contains an empty mount point for
// each top-level directory, and a copy of each top-level symlink.
func makeHostRoot(dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o711); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir("/")
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		switch {
		case e.IsDir():
			err = os.Mkdir(name, 0o755)
		case e.Type()&fs.ModeSymlink != 0:
			var to string
			if to, err = os.Readlink("/" + e.Name()); err == nil {
				err = os.Symlink(to, name)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeHostRoot removes a directory that makeHostRoot created. It deliberately does not recurse, so
// it fails if a mount point is not empty.
func removeHostRoot(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Remove(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return os.Remove(dir)
}

// hostMounts returns bind mounts for the host's top-level directories and for the file systems
// mounted below them. It omits submounts in the hidden directories, which no container may see.
func hostMounts(hidden []string) ([]specs.Mount, error) {
	entries, err := os.ReadDir("/")
	if err != nil {
		return nil, fmt.Errorf("read the host's root: %w", err)
	}
	var list []specs.Mount
	for _, e := range entries {
		if p := "/" + e.Name(); e.IsDir() && !inKernelDir(p) {
			list = append(list, bindNonRecursive(p))
		}
	}
	submounts, err := mountinfo.GetMounts(func(i *mountinfo.Info) (skip, stop bool) {
		return !shouldBindSubmount(i, hidden), false
	})
	if err != nil {
		return nil, fmt.Errorf("read the host's mounts: %w", err)
	}
	// A mount that was moved can be listed before its parent, which would then cover it.
	slices.SortFunc(submounts, func(a, b *mountinfo.Info) int { return strings.Compare(a.Mountpoint, b.Mountpoint) })
	for _, i := range submounts {
		if isReachable(i) {
			list = append(list, bindNonRecursive(i.Mountpoint))
		}
	}
	return list, nil
}

// isReachable reports whether the path of a mount leads to that mount. The mount table also lists mounts
// that a later one covers, and FUSE mounts that only their owner may enter. The runtime can bind neither.
func isReachable(i *mountinfo.Info) bool {
	const flags = unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT | unix.AT_STATX_DONT_SYNC // don't wait for a file server
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, i.Mountpoint, flags, unix.STATX_TYPE|unix.STATX_MNT_ID, &st)
	return err == nil && (st.Mask&unix.STATX_MNT_ID == 0 || st.Mnt_id == uint64(i.ID))
}

// shouldBindSubmount reports whether a mount of the host needs its own bind mount in containers
// without an image. It returns false for top-level directories, which hostMounts binds anyway.
func shouldBindSubmount(i *mountinfo.Info, hidden []string) bool {
	p := i.Mountpoint
	belowTopLevel := strings.Count(p, "/") >= 2
	return belowTopLevel && !inKernelDir(p) && !withinAny(p, hidden) && holdsFiles(i) && !isTempMount(p)
}

// inKernelDir reports whether p is one of kernelDirs or below one.
func inKernelDir(p string) bool { return withinAny(p, kernelDirs) }

// holdsFiles reports whether a file system stores ordinary files: on a device, in memory or on the
// network. The others belong to the kernel or to containers, and there may be thousands of them.
func holdsFiles(i *mountinfo.Info) bool {
	switch i.FSType {
	case "tmpfs", "nfs", "nfs4", "cifs", "ceph", "9p", "virtiofs", "zfs", "glusterfs":
		return true
	case "overlay", "squashfs":
		return false
	}
	// A source that is a path names a device, such as /dev/vda.
	return strings.HasPrefix(i.Source, "/") || strings.HasPrefix(i.FSType, "fuse.")
}

// isTempMount reports whether p is a temporary mount that containerd uses to unpack or inspect an
// image. Such a mount may vanish before runc can bind it, which would make the launch fail.
func isTempMount(p string) bool { return strings.HasPrefix(filepath.Base(p), "containerd-mount") }

// bindNonRecursive returns a bind mount of p at the same path in the container, without its
// submounts.
func bindNonRecursive(p string) specs.Mount {
	return specs.Mount{Destination: p, Type: "bind", Source: p, Options: []string{"bind", "rprivate"}}
}

// errMountVanished means that a mount of the host went away before the runtime could bind it, as
// /run/user/1000 does when that user logs out. The container's command has not begun.
var errMountVanished = errors.New("the host's mounts changed during the launch")

// hasVanishedMount reports whether a path that hostMounts put into o no longer exists.
func hasVanishedMount(o *specs.Spec) bool {
	return slices.ContainsFunc(o.Mounts, func(m specs.Mount) bool {
		return m.Type == "bind" && m.Source == m.Destination && errors.Is(unix.Access(m.Source, unix.F_OK), fs.ErrNotExist)
	})
}

// launchWhileMountsChange calls launch, and starts over a few times after errMountVanished.
func (c *Containerizer) launchWhileMountsChange(ctx context.Context, s *Spec) (Launched, error) {
	const tries = 4
	for n := 1; ; n++ {
		l, err := c.launch(ctx, s)
		if !errors.Is(err, errMountVanished) || n == tries {
			return l, err
		}
		if removeErr := c.remove(ctx, s.ID, nil); removeErr != nil {
			return l, errors.Join(err, removeErr)
		}
	}
}
