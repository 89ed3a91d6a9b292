// Package inode tells a directory from its copies, and from whatever else appears at its path.
package inode

import (
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// Info identifies a file.
type Info struct {
	// ID consists of the inode number and the birth time, if the file system records one. It survives
	// renames and reboots. It leaves out the device number, which a reboot may change.
	ID         string
	MountPoint bool // a file system is mounted here
}

// Stat identifies the file at path. It follows symlinks.
func Stat(path string) (Info, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return Info{}, &fs.PathError{Op: "statx", Path: path, Err: err}
	}
	return Info{
		ID:         fmt.Sprintf("%d@%d.%09d", st.Ino, st.Btime.Sec, st.Btime.Nsec),
		MountPoint: st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0,
	}, nil
}
