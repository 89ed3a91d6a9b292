package containerizer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	specs "github.com/opencontainers/runtime-spec/specs-go"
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
	for _, i := range submounts {
		list = append(list, bindNonRecursive(i.Mountpoint))
	}
	return list, nil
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
