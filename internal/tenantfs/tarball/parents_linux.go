package tarball

// A directory without an entry of its own gets the owner, mode and attributes of the same path in the nearest lower layer.
// containerd's package archive would search for that through up to 255 symlinks in each layer, and not count the work. So it never
// sees the lower layers, and finds all parents of an entry in place.

import (
	"errors"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// makeParents creates the last missing directories of the real path dir.
func (u *layerUnpacker) makeParents(dir string, missing int) error {
	if missing == 0 {
		return nil
	}
	if err := u.makeParents(path.Dir(dir), missing-1); err != nil {
		return err
	}
	name := u.Dir + "/" + dir
	if err := os.Mkdir(name, 0o755); err != nil {
		return err
	}
	if err := os.Chmod(name, 0o755); err != nil { // whatever the umask is
		return err
	}
	for _, layer := range u.Lower {
		model, err := u.paths.openDir(layer, dir)
		switch {
		case errors.Is(err, unix.ENOENT):
			continue
		case errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ENAMETOOLONG), errors.Is(err, errs.Invalid):
			return nil // this layer hides the directory of those below it
		case err != nil:
			return err
		}
		return errors.Join(u.imitate(name, model), unix.Close(model))
	}
	return nil
}

// openDir opens a directory of another layer, and charges r for the symlinks on the way.
//
// Errors: those of resolve and of open(2).
func (r *realPaths) openDir(layer, dir string) (fd int, err error) {
	const flags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC
	root, err := unix.Open(layer, flags|unix.O_PATH, 0)
	if err != nil {
		return -1, err
	}
	defer unix.Close(root)
	fd, err = unix.Openat2(root, dir, &unix.OpenHow{Flags: flags, Resolve: unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_BENEATH})
	if err == nil || errors.Is(err, unix.ENOENT) {
		return fd, err
	}
	other := realPaths{root: root, lookups: r.lookups, entries: r.entries - 1} // resolve adds one
	child, _, err := other.resolve(dir + "/child")                             // resolve follows only the links among the parents
	r.lookups = other.lookups
	if err != nil {
		return -1, err
	}
	return unix.Openat(root, path.Dir(child), flags|unix.O_NOFOLLOW, 0)
}

// imitate gives a new directory the owner, mode and attributes of an open one, and charges the attributes.
func (u *layerUnpacker) imitate(name string, model int) error {
	var st unix.Stat_t
	if err := unix.Fstat(model, &st); err != nil {
		return err
	}
	if err := errors.Join(os.Lchown(name, int(st.Uid), int(st.Gid)), unix.Chmod(name, st.Mode&0o7777)); err != nil {
		return err
	}
	if size, err := unix.Flistxattr(model, nil); size == 0 || errors.Is(err, unix.ENOTSUP) {
		return nil
	}
	buf := make([]byte, 64<<10) // the kernel's limit for the list, and for a value
	n, err := unix.Flistxattr(model, buf)
	if err != nil {
		return os.NewSyscallError("listxattr", err)
	}
	for key := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if key == "" || strings.HasPrefix(key, "trusted.") { // those of overlayfs describe only their own layer
			continue
		}
		n, err := unix.Fgetxattr(model, key, buf)
		if err != nil {
			return os.NewSyscallError("getxattr", err)
		}
		if err := u.budget.addBytes(int64(len(key) + n)); err != nil {
			return err
		}
		if err := u.admitCost(); err != nil {
			return err
		}
		err = unix.Lsetxattr(name, key, buf[:n], unix.XATTR_CREATE) // an ACL that the directory has inherited stays
		if err != nil && !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.ENOTSUP) {
			return os.NewSyscallError("setxattr", err)
		}
	}
	return nil
}
