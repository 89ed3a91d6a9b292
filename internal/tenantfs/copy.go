package tenantfs

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Copy copies the directory from, which must not change meanwhile, to the new directory name in to. It keeps owners, modes,
// times, links, ACLs and the attributes user.*. It leaves out what would have no effect in a volume: devices, pipes,
// sockets, file capabilities, and the setuid and setgid bits of files. After an error, the caller removes the copy.
//
// Errors: errs.Invalid if a path is longer than PATH_MAX; those of ctx and of the file system.
func Copy(ctx context.Context, from string, to *os.Root, name string) error {
	c := copier{to: to, top: name, linked: make(map[fileID]string)}
	return (&walker{ctx: ctx, visit: c.add, after: c.finishDir}).walk(unix.AT_FDCWD, from)
}

// maxLinkBytes limits a copier's table of hard links. Further links become copies.
const maxLinkBytes = 64 << 20

// copier is the state of one Copy.
type copier struct {
	to  *os.Root
	top string // the copy's name in to

	linked    map[fileID]string // the copies of files with several hard links, so that the copy is no larger than the source
	linkBytes int               // the estimated size of linked
	modified  []time.Time       // of each directory that the walk is in
}

func (c *copier) destination(e *Entry) (string, error) {
	name, err := e.Path()
	return path.Join(c.top, name), err
}

func (c *copier) add(e *Entry) error {
	dest, err := c.destination(e)
	if err != nil {
		return err
	}
	switch first := c.linked[idOf(&e.Stat)]; {
	case e.IsDir():
		c.modified = append(c.modified, time.Unix(e.Stat.Mtim.Unix()))
		if err := c.to.Mkdir(dest, 0o700); err != nil {
			return err
		}
		return c.fill(e, dest, os.O_RDONLY|unix.O_DIRECTORY)
	case e.IsSymlink():
		target, err := e.Readlink()
		if err != nil {
			return err
		}
		if err := c.to.Symlink(target, dest); err != nil {
			return err
		}
		return c.to.Lchown(dest, int(e.Stat.Uid), int(e.Stat.Gid))
	case !e.IsRegular():
		return nil
	case first != "":
		return c.to.Link(first, dest)
	}
	if e.Stat.Nlink > 1 && c.linkBytes < maxLinkBytes {
		c.linked[idOf(&e.Stat)] = dest
		c.linkBytes += len(dest) + 64
	}
	if err := c.fill(e, dest, os.O_WRONLY|os.O_CREATE|os.O_EXCL); err != nil {
		return err
	}
	modified := time.Unix(e.Stat.Mtim.Unix())
	return c.to.Chtimes(dest, modified, modified)
}

// fill opens dest with flags, and gives it the content, owner, mode and attributes of a file or directory.
func (c *copier) fill(e *Entry, dest string, flags int) error {
	in, err := e.Open()
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := c.to.OpenFile(dest, flags, 0o600)
	if err != nil {
		return err
	}
	mode := e.Stat.Mode & 0o7777
	if e.IsRegular() {
		mode &= uint32(fs.ModePerm)
		_, err = io.Copy(out, in)
	}
	return errors.Join(err, out.Chown(int(e.Stat.Uid), int(e.Stat.Gid)), os.NewSyscallError("chmod", unix.Fchmod(int(out.Fd()), mode)),
		copyAttributes(int(in.Fd()), int(out.Fd())), out.Close())
}

// finishDir sets the time of a directory, which its content has changed.
func (c *copier) finishDir(e *Entry) error {
	modified := c.modified[len(c.modified)-1]
	c.modified = c.modified[:len(c.modified)-1]
	dest, err := c.destination(e)
	if err != nil {
		return err
	}
	return c.to.Chtimes(dest, modified, modified)
}

// copyAttributes copies the ACLs and the attributes user.* of an open file, if both file systems support them.
func copyAttributes(from, to int) error {
	if size, _ := unix.Flistxattr(from, nil); size <= 0 {
		return nil
	}
	buf := make([]byte, 64<<10) // the kernel's limit for the list, and for a value
	n, err := unix.Flistxattr(from, buf)
	if err != nil {
		return os.NewSyscallError("listxattr", err)
	}
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if !IsTenantAttribute(name) {
			continue
		}
		n, err := unix.Fgetxattr(from, name, buf)
		if err == nil {
			err = unix.Fsetxattr(to, name, buf[:n], 0)
		}
		if err != nil && !errors.Is(err, unix.ENOTSUP) {
			return os.NewSyscallError("setxattr", err)
		}
	}
	return nil
}
