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

// A container without an image sees the host's files. It does not get the host's root directory itself, but
// an almost empty directory, read-only in the container, into which each directory of the host's root is
// bound: /etc, /home, /usr, …
//
// If the root were bound to a directory on the host, a program that cleans up there would delete the host's
// files. If the binds were recursive, each container would hold the mounts of all others.

// kernelDirs are filled by the kernel: each container gets its own.
var kernelDirs = []string{"/proc", "/sys", "/dev"}

// makeHostRoot makes the directory dir with an empty directory or a link for each one in the
// host's root.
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

// removeHostRoot removes a directory that makeHostRoot made. It never removes a directory that is
// not empty.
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

// hostMounts returns the mounts of the host's directories, and of the file systems mounted below
// them.
func hostMounts(hidden []string) ([]specs.Mount, error) {
	entries, err := os.ReadDir("/")
	if err != nil {
		return nil, fmt.Errorf("read the host's root: %w", err)
	}
	var list []specs.Mount
	for _, e := range entries {
		if p := "/" + e.Name(); e.IsDir() && !ofKernel(p) {
			list = append(list, bindOnly(p))
		}
	}
	below, err := mountinfo.GetMounts(func(i *mountinfo.Info) (skip, stop bool) {
		return !boundBelow(i, hidden), false
	})
	if err != nil {
		return nil, fmt.Errorf("read the host's mounts: %w", err)
	}
	for _, i := range below {
		list = append(list, bindOnly(i.Mountpoint))
	}
	return list, nil
}

// boundBelow reports whether a mount of the host is mounted in containers, too. It is not meant for the
// top-level directories, which are always bound.
func boundBelow(i *mountinfo.Info, hidden []string) bool {
	p := i.Mountpoint
	return strings.Count(p, "/") >= 2 && !ofKernel(p) && !withinAny(p, hidden) && holdsFiles(i) && !passing(p)
}

// ofKernel reports whether p is in a directory that the kernel fills.
func ofKernel(p string) bool { return withinAny(p, kernelDirs) }

// holdsFiles reports whether a file system is on a device, in memory or on the network. Others
// are made by the kernel or by containers, perhaps by the thousand.
func holdsFiles(i *mountinfo.Info) bool {
	switch i.FSType {
	case "tmpfs", "nfs", "nfs4", "cifs", "ceph", "9p", "virtiofs", "zfs", "glusterfs":
		return true
	case "overlay", "squashfs":
		return false
	}
	return strings.HasPrefix(i.Source, "/") || strings.HasPrefix(i.FSType, "fuse.")
}

// passing reports whether a mount is one that a containerd makes for a moment, to unpack an image
// or to look into it. It may be gone before runc can bind it, which would end the launch.
func passing(p string) bool { return strings.HasPrefix(filepath.Base(p), "containerd-mount") }

// bindOnly binds one file system at its own path, without those that are mounted in it.
func bindOnly(p string) specs.Mount {
	return specs.Mount{Destination: p, Type: "bind", Source: p, Options: []string{"bind", "rprivate"}}
}
