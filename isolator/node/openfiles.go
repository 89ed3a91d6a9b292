package node

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// OpenFiles is a file system for Read that keeps the files open between samples, which halves the cost of one. It is not safe for
// concurrent use.
type OpenFiles struct {
	fs.FS
	root  string
	files map[string]*os.File // by name; the garbage collector closes them
	buf   []byte              // holds one file at a time
}

// NewOpenFiles returns the files below root, which is "/proc" except in tests.
func NewOpenFiles(root string) *OpenFiles {
	return &OpenFiles{FS: os.DirFS(root), root: root, files: map[string]*os.File{}, buf: make([]byte, 4<<10)}
}

// ReadFile implements fs.ReadFileFS.
func (o *OpenFiles) ReadFile(name string) ([]byte, error) {
	f := o.files[name]
	if f == nil {
		fd, err := unix.Open(filepath.Join(o.root, name), unix.O_RDONLY|unix.O_CLOEXEC, 0) // os.Open would add it to the poller
		if err != nil {
			return nil, &fs.PathError{Op: "open", Path: name, Err: err}
		}
		f = os.NewFile(uintptr(fd), name)
		o.files[name] = f
	}
	for {
		switch n, err := f.ReadAt(o.buf, 0); {
		case errors.Is(err, io.EOF):
			return slices.Clone(o.buf[:n]), nil
		case err != nil:
			return nil, err
		}
		o.buf = make([]byte, 2*len(o.buf))
	}
}
