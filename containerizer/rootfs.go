package containerizer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/mount"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon"
	"mezzo/internal/tenantfs"
)

// snapshot is the rootfs of a container with an image: the mounts of the image's layers and its writable layer.
type snapshot []mount.Mount

// hostRoot is the root file system of a container without an image: the path of an almost empty
// directory into which the host's top-level directories are mounted (see hostfs.go).
type hostRoot string

// root returns the directory in which containerd mounts a snapshot. It is relative to the OCI bundle.
func (snapshot) root() *specs.Root { return &specs.Root{Path: "rootfs"} }

func (h hostRoot) root() *specs.Root { return &specs.Root{Path: string(h), Readonly: true} }

// layerDirs returns the directories in which an overlay keeps the container's changes. Other root file systems have none.
func layerDirs(root rootfs) (dirs []string) {
	mounts, _ := root.(snapshot)
	for _, m := range mounts {
		for _, option := range m.Options {
			if key, dir, _ := strings.Cut(option, "="); key == "upperdir" || key == "workdir" {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// upperDir returns the directory that has the container's changes.
func (s snapshot) upperDir() string {
	for _, m := range s {
		if m.Type == "bind" { // an image without layers needs no overlay
			return m.Source
		}
		for _, option := range m.Options {
			if dir, ok := strings.CutPrefix(option, "upperdir="); ok {
				return dir
			}
		}
	}
	return ""
}

// volatile returns s with the overlay option that omits all syncs. Without it, the last unmount of a layer writes out the whole
// file system below, with the data of all other tasks, just before the layer is deleted. No container outlives a crash of the
// machine, so its layer need not either. Volumes and the sandbox are other mounts, and stay durable.
//
// Linux has the option since 5.10, and each launch needs mount_setattr(2) of 5.12.
func (s snapshot) volatile() snapshot {
	s = slices.Clone(s)
	for i, m := range s {
		if m.Type == "overlay" {
			s[i].Options = append(slices.Clip(m.Options), "volatile")
		}
	}
	return s
}

// allowMount removes the note that a volatile mount leaves in its work directory. Linux refuses another mount while the note
// exists, since a crash may have damaged the layer. But prepare has made this layer for the current launch.
func (s snapshot) allowMount() error {
	for _, m := range s {
		for _, option := range m.Options {
			if dir, ok := strings.CutPrefix(option, "workdir="); ok {
				return tenantfs.RemoveAll(filepath.Join(dir, "work", "incompat"))
			}
		}
	}
	return nil
}

// examine calls use with a path to the snapshot's files, which ends with a slash. No other process can reach them.
func (s snapshot) examine(use func(dir string) error) error {
	return tenantfs.Examine(filepath.Join(daemon.RunDir, "images"), s, use)
}

// accounts returns the contents of the image's /etc/passwd and /etc/group.
func (s snapshot) accounts(context.Context) (passwd, group []byte, err error) {
	err = s.examine(func(dir string) error {
		passwd, group, err = readAccounts(dir)
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("read the image's accounts: %w", err)
	}
	return passwd, group, nil
}

func (hostRoot) accounts(context.Context) (passwd, group []byte, err error) { return readAccounts("/") }

// readAccounts returns the contents of /etc/passwd and /etc/group below dir.
func readAccounts(dir string) (passwd, group []byte, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, nil, err
	}
	defer root.Close()
	limit := tenantAccounts
	if dir == "/" {
		limit = hostAccounts
	}
	if passwd, err = readFile(root, "etc/passwd", limit); err != nil {
		return nil, nil, err
	}
	group, err = readFile(root, "etc/group", limit)
	return passwd, group, err
}

// accountLimit is the maximum size of /etc/passwd and of /etc/group.
type accountLimit struct {
	bytes int64
	// entries counts the lines, their fields, and the members of groups. Parsing takes memory for each, however short.
	entries int
}

var (
	tenantAccounts = accountLimit{bytes: 1 << 20, entries: 80_000}
	hostAccounts   = accountLimit{bytes: 64 << 20, entries: math.MaxInt}
)

// countEntries counts a text for accountLimit.entries. A line counts as at least the seven fields of a user.
func countEntries(text []byte) (n int) {
	for line := range bytes.Lines(text) {
		n += max(7, 1+bytes.Count(line, []byte(":"))+bytes.Count(line, []byte(",")))
	}
	return n
}

// readFile reads a file from an untrusted image. It resolves symlinks as the container would, inside
// root, and treats a missing file as empty.
//
// Merely opening a FIFO or a device can have side effects: opening a watchdog reboots the machine.
// So readFile first checks the file's type through an O_PATH descriptor, and only then reopens the
// same file for reading, through /proc/self/fd.
func readFile(root *os.Root, name string, limit accountLimit) ([]byte, error) {
	dir, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS}
	fd, err := openat2(int(dir.Fd()), name, &how)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open /%s: %w", name, err)
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !st.Mode().IsRegular() || st.Size() > limit.bytes {
		return nil, fmt.Errorf("/%s (type %q, %d bytes) is not a regular file of at most %d bytes: %w",
			name, st.Mode().Type(), st.Size(), limit.bytes, errs.Invalid)
	}
	readable, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer readable.Close()
	text, err := io.ReadAll(io.LimitReader(readable, limit.bytes))
	if countEntries(text) > limit.entries {
		return nil, invalid("/%s must have at most %d lines, or %d fields and members of groups", name, limit.entries/7, limit.entries)
	}
	return text, err
}
