// Package sharemount opens NFS exports and shared paths for containers; see package shares.
//
// A call to a file system whose server is dead can block for ever, and Go can't interrupt it. So each attempt has a goroutine
// of its own, which the caller abandons after a while. While an abandoned attempt hangs, the same principal can begin
// no further launch with that share. Other principals are not affected.
package sharemount

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/mezzo/shares"
	"mezzo/internal/liveness"
)

// Tree is a mount that is in no mount table yet. Closing it unmounts it, unless it was attached.
type Tree struct {
	*os.File
	IsDir bool
}

// Open returns a new mount of a share, without its Subpath. sharedPaths is the value of shares.Attribute. check gets a shared
// path once it is open, and may refuse it.
//
// Errors: they name the share.
func (o *Opener) Open(
	ctx context.Context, principal string, s shares.Share, sharedPaths string, check func(*os.File) error,
) (Tree, error) {
	l := o.Begin(principal, []string{s.Name()})
	if err := l.AwaitEarlier(ctx); err != nil {
		return Tree{}, err
	}
	return Do(ctx, l, Short, func(ctx context.Context) (tree Tree, err error) {
		if s.Server == "" {
			tree, err = openPath(s.Path, shares.Root(sharedPaths, s.Path), check)
		} else {
			tree, err = openExport(ctx, s)
		}
		if err != nil {
			return Tree{}, fmt.Errorf("mount %s: %w", s.Name(), err)
		}
		return tree, nil
	}, func(tree Tree) {
		if tree.File != nil {
			tree.Close() // nothing was written
		}
	})
}

// openPath returns a bind mount of a path in the shared directory root.
func openPath(path, root string, check func(*os.File) error) (Tree, error) {
	if root == "" {
		return Tree{}, fmt.Errorf("it is in none of this agent's --shared_paths: %w", errs.NotFound)
	}
	top, err := unix.Open(root, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0) // O_DIRECTORY triggers an automount
	if err != nil {
		return Tree{}, &os.PathError{Op: "open", Path: root, Err: err}
	}
	defer unix.Close(top)
	var st unix.Statx_t
	if err := unix.Statx(top, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, &st); err != nil {
		return Tree{}, &os.PathError{Op: "stat", Path: root, Err: err}
	}
	if st.Attributes&unix.STATX_ATTR_MOUNT_ROOT == 0 { // The task would take the empty mount point for its data.
		return Tree{}, fmt.Errorf("nothing is mounted at %s on this agent; mount the shared storage there: %w", root, errs.Unavailable)
	}
	// A tenant could plant a symlink that leads to the directory of another.
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS}
	fd, err := unix.Openat2(top, filepath.Join(".", path[len(root):]), &how)
	switch {
	case errors.Is(err, unix.ELOOP):
		return Tree{}, fmt.Errorf("the path has a symlink; use the path that it leads to: %w", errs.Invalid)
	case errors.Is(err, unix.ENOENT):
		return Tree{}, fmt.Errorf("it does not exist; create it in the shared storage: %w", errs.NotFound)
	case err != nil:
		return Tree{}, err
	}
	opened := os.NewFile(uintptr(fd), path)
	defer opened.Close()
	if err := check(opened); err != nil {
		return Tree{}, err
	}
	clone, err := unix.OpenTree(fd, "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH|unix.AT_RECURSIVE)
	if err != nil {
		return Tree{}, os.NewSyscallError("open_tree", err)
	}
	return finish(clone, path)
}

// finish restricts a new mount, and finds out whether it is a directory.
func finish(fd int, name string) (Tree, error) {
	var st unix.Stat_t
	attr := unix.MountAttr{Propagation: unix.MS_PRIVATE, Attr_set: unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV}
	if err := errors.Join(unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr), unix.Fstat(fd, &st)); err != nil {
		return Tree{}, errors.Join(err, unix.Close(fd))
	}
	return Tree{os.NewFile(uintptr(fd), name), st.Mode&unix.S_IFMT == unix.S_IFDIR}, nil
}

// openExport mounts an NFS export with the kernel's client, so the machine needs no mount.nfs.
func openExport(ctx context.Context, s shares.Share) (Tree, error) {
	if err := shares.CheckOptions(s.Options); err != nil {
		return Tree{}, err
	}
	addrs, err := liveness.LookupHost(ctx, s.Server)
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && lookup.IsNotFound {
		return Tree{}, fmt.Errorf("%w: %w", err, errs.NotFound)
	}
	if err != nil {
		return Tree{}, err
	}
	isIPv4 := func(addr string) bool { return !strings.Contains(addr, ":") }
	addr, err := netip.ParseAddr(addrs[max(slices.IndexFunc(addrs, isIPv4), 0)])
	if err != nil {
		return Tree{}, err
	}
	var first error
	for _, version := range versionsFor(s.Options) {
		tree, err := mountExport(s, addr, version)
		// Under version 4, the paths of some servers differ from those under version 3.
		if !errors.Is(err, unix.EPROTONOSUPPORT) && !errors.Is(err, unix.ENOENT) && first == nil || err == nil {
			return tree, explain(err)
		}
		if first == nil && !errors.Is(err, unix.EPROTONOSUPPORT) {
			first = err
		}
	}
	if first == nil {
		first = unix.EPROTONOSUPPORT
	}
	return Tree{}, explain(first)
}

// versionsFor returns the options that choose the versions to try. The only one is empty if the given options have chosen.
func versionsFor(options string) []string {
	all := []string{"vers=4.2", "vers=4.1", "vers=4.0", "vers=3"}
	given := strings.Split(options, ",")
	switch {
	case strings.Contains(options, "minorversion="):
	case slices.Contains(given, "vers=4") || slices.Contains(given, "nfsvers=4"): // the kernel would take that for 4.0
		return all[:3]
	case !strings.Contains(options, "vers="):
		return all
	}
	return []string{""}
}

func mountExport(s shares.Share, addr netip.Addr, version string) (Tree, error) {
	fs, err := unix.Fsopen("nfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return Tree{}, err
	}
	defer unix.Close(fs)
	server, protocol := addr.String(), "tcp"
	if addr.Is6() {
		server, protocol = "["+server+"]", "tcp6"
	}
	// With nosharecache, the options and cached files of one container don't affect another.
	options := slices.Concat(strings.Split(s.Options, ","), []string{
		version, "source=" + server + ":" + s.Path, "addr=" + addr.String(), "port=" + strconv.Itoa(int(s.Port)), "proto=" + protocol,
		"sec=sys", "nosharecache",
	})
	for _, o := range options {
		if key, value, hasValue := strings.Cut(o, "="); hasValue {
			err = unix.FsconfigSetString(fs, key, value)
		} else if key != "" {
			err = unix.FsconfigSetFlag(fs, key)
		}
		if err != nil {
			return Tree{}, fmt.Errorf("option %s: %w", o, err)
		}
	}
	if err := unix.FsconfigCreate(fs); err != nil {
		return Tree{}, err
	}
	fd, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return Tree{}, os.NewSyscallError("fsmount", err)
	}
	return finish(fd, s.Name())
}

// explain adds the likely cause to an error of an NFS mount, which may be nil.
func explain(err error) error {
	errno, _ := errors.AsType[unix.Errno](err)
	cause := map[unix.Errno]string{
		unix.ENODEV:          "this agent's kernel has no NFS client",
		unix.ENOENT:          "the server has no such export for this agent",
		unix.EACCES:          "the server refuses this agent; check its exports",
		unix.EPERM:           "the server refuses this agent; check its exports",
		unix.EPROTONOSUPPORT: "the server or this agent lacks that version of NFS",
		unix.ECONNREFUSED:    "no NFS server listens there",
		unix.ETIMEDOUT:       errNoAnswer.Error(),
	}[errno]
	if cause == "" {
		return err
	}
	if errno == unix.ENOENT {
		return fmt.Errorf("%s: %w: %w", cause, err, errs.NotFound)
	}
	return fmt.Errorf("%s: %w", cause, err)
}
