package tenantfs

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// This file has the calls that turn the upper directory of an overlay into an ordinary tree.

// IsWhiteout reports whether a file in the upper directory of an overlay stands for a removed one.
//
// Source: Linux, Documentation/filesystems/overlayfs.rst, "whiteouts and opaque directories".
func IsWhiteout(mode uint32, device uint64) bool {
	return mode&unix.S_IFMT == unix.S_IFCHR && device == 0
}

// Remove removes e, which must not be a directory.
func (e *Entry) Remove() error {
	if err := unix.Unlinkat(e.parent, e.Name, 0); !errors.Is(err, fs.ErrNotExist) {
		return os.NewSyscallError("unlink", err)
	}
	return nil
}

// Attribute is like Entry.Attribute for a name in d.
func (d *Dir) Attribute(name, attribute string, value []byte) (n int, err error) {
	err = d.at("getxattr", name, func() (err error) {
		n, err = (&Entry{Name: name, parent: d.fd}).Attribute(attribute, value)
		return err
	})
	return n, err
}

// Rename gives a file in d another name in d.
func (d *Dir) Rename(from, to string) error {
	return d.at("rename", from, func() error {
		return d.at("rename", to, func() error { return unix.Renameat(d.fd, from, d.fd, to) })
	})
}

// SetModified sets the modification time of a name itself, in nanoseconds since 1970.
func (d *Dir) SetModified(name string, modified int64) error {
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(modified)}
	return d.at("utimes", name, func() error { return unix.UtimesNanoAt(d.fd, name, times, unix.AT_SYMLINK_NOFOLLOW) })
}
