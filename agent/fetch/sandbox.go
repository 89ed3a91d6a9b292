package fetch

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"

	"mezzo/internal/atomicfile"
)

// Modes of fetched files. Members of an archive have their own.
const (
	dirMode  = 0o755
	fileMode = 0o644
	execMode = 0o755
)

// sandbox is the destination of a fetch: a task's sandbox directory. All access must go through the
// os.Root, which prevents symlinks from leading out of the sandbox.
type sandbox struct{ root *os.Root }

// writeFile creates u's destination file atomically: fill writes to a temporary file, which is
// renamed once it is complete.
func (s sandbox) writeFile(u uri, fill func(target) error) error {
	if err := s.mkdirAll(path.Dir(u.dest)); err != nil {
		return err
	}
	mode := fs.FileMode(fileMode)
	if u.executable {
		mode = execMode
	}
	err := atomicfile.Replace(s.root, u.dest, "", func(temp string) error {
		file, err := s.root.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		if err = fill(file); err == nil {
			err = file.Chmod(mode)
		}
		return errors.Join(err, file.Close())
	})
	if linkErr, ok := errors.AsType[*os.LinkError](err); ok {
		linkErr.New = u.redactedDest() // the file name may contain a secret part of the URI
	}
	return err
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// mkdirAll creates dir and any missing parents.
func (s sandbox) mkdirAll(dir string) error {
	if st, err := s.root.Stat(dir); err == nil && st.IsDir() {
		return nil
	}
	prefix := ""
	for part := range strings.SplitSeq(dir, "/") {
		prefix = path.Join(prefix, part)
		switch err := s.root.Mkdir(prefix, dirMode); {
		case errors.Is(err, fs.ErrExist):
			continue
		case err != nil:
			return err
		}
		// Set the mode again, because Mkdir applies the umask.
		if err := s.root.Chmod(prefix, dirMode); err != nil {
			return err
		}
	}
	return nil
}
