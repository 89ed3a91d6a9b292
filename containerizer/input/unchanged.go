package input

import (
	"bytes"
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"mezzo/internal/tenantfs"
)

// removeUnchanged removes the copies of uploaded files that a task has not changed, so that nobody takes them for its results. A
// directory goes if it is unchanged too, and is empty afterwards.
func (u Upload) removeUnchanged(from merged, to *tenantfs.Dir) error {
	return from.each(func(layer *tenantfs.Dir, name string, original *unix.Stat_t) error {
		st, err := to.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || st.Mode&unix.S_IFMT != original.Mode&unix.S_IFMT {
			return err
		}
		isSame := st.Mode == original.Mode && st.Mtim == original.Mtim && st.Uid == u.UID && st.Gid == u.GID
		switch {
		case st.Mode&unix.S_IFMT == unix.S_IFDIR:
			isEmpty := false
			err = withSubdirs(from, to, name, func(from merged, to *tenantfs.Dir) error {
				err := u.removeUnchanged(from, to)
				_, _, notEmpty := to.Names(0)
				isEmpty = notEmpty == nil
				return err
			})
			isSame = isSame && isEmpty
		case !isSame || st.Size != original.Size || st.Nlink != 1:
			return nil
		case st.Mode&unix.S_IFMT == unix.S_IFLNK:
			a, errA := layer.Readlink(name)
			b, errB := to.Readlink(name)
			isSame, err = a == b, errors.Join(errA, errB)
		default: // A task can set a file's time back.
			isSame, err = haveSameContent(layer, to, name, st.Size)
		}
		if err != nil || !isSame {
			return err
		}
		return to.Remove(name)
	})
}

// haveSameContent compares the files of one name in two directories. Both have size bytes.
func haveSameContent(one, other *tenantfs.Dir, name string, size int64) (bool, error) {
	var files [2]*tenantfs.File
	for i, dir := range []*tenantfs.Dir{one, other} {
		f, err := dir.Open(name, os.O_RDONLY)
		if err != nil {
			return false, err
		}
		defer f.Close()
		files[i] = f
	}
	a, b := make([]byte, min(size, bufferBytes)), make([]byte, min(size, bufferBytes))
	for at := int64(0); at < size; at += bufferBytes {
		if err := errors.Join(files[0].Fill(a, at), files[1].Fill(b, at)); err != nil || !bytes.Equal(a, b) {
			return false, err
		}
	}
	return true, nil
}
