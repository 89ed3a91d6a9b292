package fetch

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"mezzo/api/errs"
)

// openLocal opens the file on the agent's machine that the URI refers to.
func (w *worker) openLocal() (stream, error) {
	path := w.uri.path
	if w.uri.kind == kindRelative {
		path = filepath.Join(w.FrameworksHome, path)
	}
	file, err := os.OpenFile(path, openFlags, 0)
	var pathErr *fs.PathError
	if errors.As(err, &pathErr) {
		err = pathErr.Err // drop the path, because Fetch adds the URI to the message
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return stream{}, fmt.Errorf("%w: %w", err, errs.NotFound)
	case errors.Is(err, fs.ErrPermission):
		return stream{}, invalid("user %s may not read it; let all users read the file and enter its directories", w.User)
	case err != nil:
		return stream{}, err
	}
	st, err := statRegular(file)
	if err != nil {
		return stream{}, errors.Join(err, file.Close())
	}
	return stream{file, st.Size()}, nil
}

// statRegular is like file.Stat, but fails unless file is a regular file.
func statRegular(file *os.File) (fs.FileInfo, error) {
	st, err := file.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = invalid("it is not a regular file")
	}
	return st, err
}

// openFlags includes O_NONBLOCK so that opening a FIFO does not block until it has a writer.
const openFlags = os.O_RDONLY | syscall.O_NONBLOCK
