package containerizer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"mezzo/internal/errs"
)

// A task must not get a directory that containers may not see, such as that of containerd's socket. Checking
// the path of a volume's source is not enough: much time may pass until the mount, for instance while the
// task's files are downloaded, and another task could replace the directory by a link meanwhile.
//
// So each source is opened once, and its path is not used again. The opened file is checked, its owner is
// changed, and it is bound (see pins).

// source is the opened source of a mount, with its place in the container.
type source struct {
	*os.File
	Mount // its Source is the real path of the opened file, without links
	// in is the index of the source inside which this one is mounted: the one with the longest Target above this
	// one's. Negative if there is none; the runtime then mounts this source.
	in    int
	users *users // the user mapping for the source's files; nil if the container has the host's users
	// mayMake allows creating a missing mount point inside the other source, because it is in the sandbox.
	mayMake bool
}

// sources are the opened sources of a Spec's mounts, in the same order. The sandbox follows them if it is
// not mounted by its path.
type sources []source

// close closes all sources. Binds of them stay.
func (s sources) close() {
	for _, f := range s {
		f.Close() // O_PATH: nothing was written
	}
}

// openSources opens the sources of the mounts of s, and returns a copy of s with their real
// paths. It follows links, except those that lead from the sandbox to a place outside it.
func openSources(s *Spec, hidden []string) (real *Spec, opened sources, err error) {
	defer func() {
		if err != nil {
			opened.close()
		}
	}()
	r := *s
	r.Mounts = make([]Mount, len(s.Mounts))
	for i, m := range s.Mounts {
		f, err := openSource(m.Source, s.Sandbox)
		if err != nil {
			return nil, opened, err
		}
		opened = append(opened, source{File: f, in: -1})
		if m.Source, err = os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd())); err != nil {
			return nil, opened, err
		}
		if err := m.validate(hidden); err != nil {
			return nil, opened, err
		}
		r.Mounts[i], opened[i].Mount = m, m
	}
	if s.Image == "" {
		opened, err = nest(opened, s.Sandbox)
	}
	return &r, opened, err
}

// nest finds out which sources are mounted inside others, for a container without an image.
//
// With an image, the runtime creates missing mount points in the container's own file system.
// Here it would create them on the host, and in a sandbox a link of the task could lead it
// anywhere. So nest makes this package mount the nested sources, which pins.bind does.
func nest(all sources, sandbox string) (sources, error) {
	f, err := openSource(sandbox, sandbox)
	if err != nil {
		return all, err
	}
	for i := range all {
		if err := all[i].settle(all, sandbox); err != nil {
			return all, errors.Join(err, f.Close())
		}
	}
	n := len(all)
	all = append(all, source{File: f, Mount: Mount{Source: sandbox, Target: sandbox}, in: -1})
	needed := false
	for i := range all {
		for j, above := range all {
			if isBelow(all[i].Target, above.Target) && (all[i].in < 0 || isBelow(above.Target, all[all[i].in].Target)) {
				all[i].in, all[i].mayMake = j, within(above.Source, sandbox)
			}
		}
		needed = needed || all[i].in == n || i == n && all[i].in >= 0
	}
	if !needed { // the runtime can mount the sandbox by its path, which only root can change
		return all[:n], f.Close()
	}
	return all, nil
}

// isBelow reports whether p is inside dir.
func isBelow(p, dir string) bool { return p != dir && within(p, dir) }

// settle resolves the links in the target of s, if the target is on the host's file system. It
// returns an error if the target does not exist, or if users other than root could replace it:
// the runtime must not create anything there.
func (s *source) settle(all sources, sandbox string) error {
	inOther := slices.ContainsFunc(all, func(above source) bool { return isBelow(s.Target, above.Target) })
	if inOther || within(s.Target, sandbox) {
		return nil
	}
	real, err := filepath.EvalSymlinks(s.Target)
	if err != nil {
		return invalid("mount target %q does not exist on the host, whose files the container sees: "+
			"create it, or choose a path in the sandbox: %v", s.Target, err)
	}
	for at := real; at != "/"; at = filepath.Dir(at) {
		if other, err := othersReplace(at); err != nil || other {
			return errors.Join(err, invalid("mount target %q: users other than root can replace %q on the host, "+
				"whose files the container sees: choose a path in the sandbox", s.Target, at))
		}
	}
	s.Target = real
	return nil
}

// othersReplace reports whether users other than root can rename or remove a file.
func othersReplace(path string) (bool, error) {
	var dir, file unix.Stat_t
	if err := errors.Join(unix.Lstat(filepath.Dir(path), &dir), unix.Lstat(path, &file)); err != nil {
		return false, err
	}
	open := dir.Mode&0o022 != 0 && (dir.Mode&unix.S_ISVTX == 0 || file.Uid != 0)
	return open || dir.Uid != 0, nil
}

// openSource opens one source. A path in the sandbox may not lead out of it.
//
// Errors: errs.NotFound, errs.Invalid.
func openSource(path, sandbox string) (*os.File, error) {
	from, name, how := unix.AT_FDCWD, path, unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC}
	if path != sandbox && within(path, sandbox) {
		dir, err := unix.Open(sandbox, unix.O_PATH|unix.O_CLOEXEC|unix.O_NOFOLLOW|unix.O_DIRECTORY, 0)
		if err != nil {
			return nil, fmt.Errorf("sandbox %q: %w", sandbox, err)
		}
		defer unix.Close(dir)
		from, name, how.Resolve = dir, path[len(sandbox)+1:], unix.RESOLVE_BENEATH|unix.RESOLVE_NO_MAGICLINKS
	}
	fd, err := openat2(from, name, &how)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("mount source %q does not exist: %w", path, errs.NotFound)
	case errors.Is(err, unix.EXDEV):
		return nil, invalid("mount source %q leads out of the sandbox", path)
	case err != nil:
		return nil, fmt.Errorf("mount source %q: %w", path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// openat2 opens a file. It repeats the call if a signal or a rename on the path interrupted it.
func openat2(dir int, name string, how *unix.OpenHow) (fd int, err error) {
	for {
		if fd, err = unix.Openat2(dir, name, how); !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
}

// own makes a user the owner of an opened file.
func own(f source, acct account) error {
	if f.Secret { // Linux before 6.3 can't map the IDs of files in memory, so they get those of the host
		acct.UID, acct.GID = f.users.host(acct.UID), f.users.host(acct.GID)
	}
	if err := unix.Fchownat(int(f.Fd()), "", int(acct.UID), int(acct.GID), unix.AT_EMPTY_PATH); err != nil {
		return fmt.Errorf("give %q to the container's user: %w", f.Name(), err)
	}
	return nil
}

// clone returns a new mount of the source that is not visible anywhere yet.
func (s source) clone() (*os.File, error) {
	const flags = unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC | unix.AT_EMPTY_PATH | unix.AT_RECURSIVE
	fd, err := unix.OpenTree(int(s.Fd()), "", flags)
	if err != nil {
		return nil, os.NewSyscallError("open_tree", err)
	}
	tree := os.NewFile(uintptr(fd), s.Source)
	// Make it private, or an unmount below it would also unmount on the host.
	attr := unix.MountAttr{Propagation: unix.MS_PRIVATE, Attr_set: unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV}
	if s.ReadOnly {
		attr.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	if !s.Secret { // see own
		s.users.mapMount(&attr)
	}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr); err != nil {
		return nil, errors.Join(os.NewSyscallError("mount_setattr", err), tree.Close())
	}
	return tree, nil
}

// putIn mounts tree, the clone of s, inside the clone of the source above it.
func (s source) putIn(tree *os.File, above source, in *os.File) error {
	name := s.Target[len(above.Target)+1:]
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS}
	at, err := openat2(int(in.Fd()), name, &how)
	if errors.Is(err, fs.ErrNotExist) && s.mayMake {
		if err = s.makePlace(above, name); err == nil {
			at, err = openat2(int(in.Fd()), name, &how)
		}
	}
	switch {
	case errors.Is(err, unix.EXDEV):
		return invalid("mount target %q leads out of %q", s.Target, above.Target)
	case errors.Is(err, fs.ErrNotExist):
		return invalid("mount target %q does not exist in the volume at %q: create it there first", s.Target, above.Target)
	case err != nil:
		return fmt.Errorf("mount target %q: %w", s.Target, err)
	}
	defer unix.Close(at)
	const flags = unix.MOVE_MOUNT_F_EMPTY_PATH | unix.MOVE_MOUNT_T_EMPTY_PATH
	return os.NewSyscallError("move_mount", unix.MoveMount(int(tree.Fd()), "", at, "", flags))
}

// makePlace creates the mount point of s inside the source above it.
func (s source) makePlace(above source, name string) (err error) {
	root, err := os.OpenRoot(fmt.Sprintf("/proc/self/fd/%d", above.Fd()))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	st, err := s.Stat()
	if err != nil {
		return err
	}
	if st.IsDir() {
		return root.MkdirAll(name, 0o755)
	}
	if err := root.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}
