// Package pristine recognizes the directory of a volume that no task has changed yet. The agent sets
// the owner and mode only of such a directory, so what a task has set survives the next launch.
package pristine

import (
	"errors"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// Mode is the mode of a new volume. All users of a container can enter it, because an entry point may
// create a subdirectory as root, and then use it as another user.
const Mode = 0o755

// ClosedMode is the mode of a new volume that the host's users could otherwise enter.
const ClosedMode = 0o750

// Is reports whether dir belongs to root, has the mode of a new volume, and is empty. The lost+found of a
// whole disk doesn't count.
func Is(dir string) (bool, error) {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return false, err
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return false, os.NewSyscallError("fstat", err)
	}
	// The agent is root, except in tests. A new directory may inherit its parent's group and setgid bit.
	if mode := st.Mode & 0o1777; int(st.Uid) != os.Geteuid() || mode != Mode && mode != ClosedMode {
		return false, nil
	}
	if int(st.Gid) != os.Getegid() && st.Mode&unix.S_ISGID == 0 {
		return false, nil
	}
	names, err := f.Readdirnames(2)
	if errors.Is(err, io.EOF) {
		return true, nil
	}
	return slices.Equal(names, []string{"lost+found"}), err
}
