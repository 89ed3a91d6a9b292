package containerizer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"mezzo/internal/atomicfile"
	"mezzo/internal/tenantfs"
)

// populateEarly fetches the sandbox's files before the mount sources are opened, if a source may be one of
// them. It reports whether the files are there now. fetchedAs is their owner if pullImage has fetched them.
func (c *Containerizer) populateEarly(ctx context.Context, s *Spec, fetchedAs *account, acct account) (populated bool, err error) {
	if fetchedAs != nil {
		if err := chownFetched(s.Sandbox, *fetchedAs, acct); err != nil {
			return false, fmt.Errorf("give the fetched files to the container's user: %w", err)
		}
		return true, nil
	}
	mayBeFetched := func(m Mount) bool {
		if !isBelow(m.Source, s.Sandbox) {
			return false
		}
		st, err := os.Lstat(m.Source)
		return err != nil || !st.IsDir() // a repeated launch replaces the file
	}
	if s.PopulateSandbox == nil || !slices.ContainsFunc(s.Mounts, mayBeFetched) {
		return false, nil
	}
	return true, c.populate(ctx, s, acct)
}

// moveFetched moves files from the sandbox into the volumes that would hide them. Spec.PopulateSandbox
// works on the host, where nothing is mounted in the sandbox. So if a volume is at "data", a file that was
// fetched to "data/seed.sql" is not in the volume yet. Mounts of other kinds, such as a secret over a
// fetched default, hide the files on purpose.
func moveFetched(ctx context.Context, s *Spec, opened sources, acct account) error {
	seenAt := s.sandboxTarget()
	innerFirst := slices.Clone(opened)
	slices.SortStableFunc(innerFirst, func(a, b source) int { return len(b.Target) - len(a.Target) })
	for _, volume := range innerFirst {
		if !volume.isWritableVolume() || !isBelow(volume.Target, seenAt) {
			continue
		}
		dir := volume.Target[len(seenAt)+1:]
		if err := moveInto(ctx, volume, s.Sandbox, dir, acct); err != nil {
			return fmt.Errorf("move fetched files into the volume at %q: %w", dir, err)
		}
	}
	return nil
}

// moveInto moves the contents of the sandbox's directory dir into a volume. Tasks may have left symlinks on
// both sides, so all access goes through os.Root.
func moveInto(ctx context.Context, volume source, sandbox, dir string, acct account) error {
	from, err := os.OpenRoot(sandbox)
	if err != nil {
		return err
	}
	defer from.Close()
	if st, err := from.Lstat(dir); err != nil || !st.IsDir() {
		return nil // nothing was fetched into it
	}
	to, err := os.OpenRoot(volume.procPath())
	if err != nil {
		return err
	}
	defer to.Close()
	err = tenantfs.WalkIn(ctx, from, dir, func(entry *tenantfs.Entry) error {
		dest, err := entry.Path()
		if err != nil || entry.IsTop() {
			return err
		}
		name := dir + "/" + dest
		if entry.IsDir() {
			return mkdirAllFor(to, dest, acct)
		}
		// Tasks that share the volume may fetch the same file at the same time.
		return atomicfile.Replace(to, dest, sandbox, func(temp string) error {
			if entry.IsSymlink() {
				return copySymlink(from, name, to, temp, acct)
			}
			return copyFile(from, name, to, temp, acct)
		})
	})
	if err != nil {
		return err
	}
	return tenantfs.RemoveAllIn(from, dir)
}

// copySymlink copies the symlink name to dest, for a user.
func copySymlink(from *os.Root, name string, to *os.Root, dest string, acct account) error {
	target, err := from.Readlink(name)
	if err != nil {
		return err
	}
	if err := to.Symlink(target, dest); err != nil {
		return err
	}
	return to.Lchown(dest, int(acct.UID), int(acct.GID))
}

// copyFile copies the regular file name to the new file dest, for a user.
func copyFile(from *os.Root, name string, to *os.Root, dest string, acct account) error {
	st, err := from.Lstat(name)
	if err != nil {
		return err
	}
	if !st.Mode().IsRegular() {
		return invalid("%q is not a regular file", name)
	}
	in, err := from.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := to.OpenFile(dest, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Chown(int(acct.UID), int(acct.GID)), out.Chmod(st.Mode().Perm()), out.Close(),
		to.Chtimes(dest, st.ModTime(), st.ModTime()))
}
