// Package files implements the /files endpoints and the LIST_FILES and READ_FILE calls of masters
// and agents, which serve sandboxes and logs. Tasks control the contents of their sandboxes, so
// files are opened through os.Root: neither ".." nor a symlink can escape the served directory.
package files

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs"
)

// MaxRead is the largest number of bytes that one Read returns (mesos files/files.cpp: 16 pages).
const MaxRead = 16 * 4096

// Place names a file or directory that a caller asks for.
type Place struct {
	Root    string // host directory to which access is confined
	Rel     string // path below Root; "." is Root itself
	Virtual string // the path as API clients see it, for errors and listings
}

// Log returns the place of a daemon's own log file. file is its path on the host, and virtual is the
// path that API clients use.
//
// Errors: errs.NotFound if the daemon has no log file.
func Log(file, virtual string) (Place, error) {
	if file == "" {
		return Place{}, fmt.Errorf("%q: no log file is configured (--log_dir, --external_log_file): %w", virtual, errs.NotFound)
	}
	return Place{Root: filepath.Dir(file), Rel: filepath.Base(file), Virtual: virtual}, nil
}

// Open opens the regular file at p.
//
// Errors: errs.NotFound; errs.Invalid if it is not a regular file or is outside p.Root.
func Open(p Place) (*os.File, error) {
	f, err := open(p)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = fmt.Errorf("%q is not a regular file: %w", p.Virtual, errs.Invalid)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Identity returns a string that distinguishes f from any other file that has or had the same name.
// It consists of the inode number and, because inodes are reused, the creation time if the file
// system records it (statx(2)).
func Identity(f *os.File) (string, error) {
	var st unix.Statx_t
	if err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return "", fmt.Errorf("statx: %w", err)
	}
	return fmt.Sprintf("%x-%x.%x", st.Ino, st.Btime.Sec, st.Btime.Nsec), nil
}

// Read returns up to length bytes of the file at p, starting at offset, and the size of the file.
// length is capped at MaxRead, and a negative length means MaxRead.
func Read(p Place, offset, length int64) (data []byte, size int64, err error) {
	f, err := Open(p)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, 0, fmt.Errorf("read %q: %w", p.Virtual, err)
	}
	size = st.Size()
	if length < 0 || length > MaxRead {
		length = MaxRead
	}
	length = min(length, max(0, size-offset))
	data = make([]byte, length)
	n, err := f.ReadAt(data, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, 0, fmt.Errorf("read %q: %w", p.Virtual, err)
	}
	return data[:n], size, nil
}

// Info describes a file.
type Info struct {
	Path     string // virtual path (see Place.Virtual)
	Size     int64
	Modified time.Time
	Nlink    uint32
	Mode     uint32 // st_mode of inode(7)
	UID, GID string // user and group name, or the numeric ID if there is no name
}

// The limits of List. A task chooses the number of its files, and each entry repeats the directory's path.
const (
	maxListed      = 20_000
	maxListedBytes = 4 << 20 // of all paths together
)

// List returns the files in the directory at p, sorted by name.
//
// Errors: errs.NotFound; errs.Invalid if it is no directory, or has too many files.
func List(p Place) ([]Info, error) {
	limit := min(maxListed, maxListedBytes/(len(p.Virtual)+1))
	infos, more, err := ListSome(p, limit)
	bytes := 0
	for _, i := range infos {
		bytes += len(i.Path)
	}
	if more || bytes > maxListedBytes {
		return nil, fmt.Errorf("%.300q has more than %d files, or their paths have more than %d MiB; list it with `mezzo exec TASK ls`: %w",
			p.Virtual, maxListed, maxListedBytes>>20, errs.Invalid)
	}
	return infos, err
}

// ListSome is like List, but reads at most limit entries, in the order of the directory. more reports that there are others.
func ListSome(p Place, limit int) (infos []Info, more bool, err error) {
	infos, err = list(p, limit+1)
	return infos[:min(len(infos), limit)], len(infos) > limit, err
}

// list returns n entries at most.
func list(p Place, n int) ([]Info, error) {
	d, err := open(p)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	entries, err := d.ReadDir(n)
	if errors.Is(err, syscall.ENOTDIR) {
		return nil, fmt.Errorf("%q is not a directory: %w", p.Virtual, errs.Invalid)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("list %q: %w", p.Virtual, err)
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	owners := make(owners)
	var infos []Info
	for _, e := range entries {
		st, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was removed meanwhile
		}
		if err != nil {
			return nil, fmt.Errorf("list %q: %w", p.Virtual, err)
		}
		if sys, ok := st.Sys().(*syscall.Stat_t); ok && tenantfs.IsWhiteout(sys.Mode, sys.Rdev) {
			continue // a running task has removed an uploaded file
		}
		infos = append(infos, owners.info(path.Join(p.Virtual, e.Name()), st))
	}
	return infos, nil
}

// open opens the file or directory at p. O_NONBLOCK keeps it from blocking on a FIFO.
func open(p Place) (f *os.File, err error) {
	root, err := os.OpenRoot(p.Root)
	if err != nil {
		return nil, classify(p, err)
	}
	defer func() {
		if err = errors.Join(err, root.Close()); err != nil && f != nil {
			f.Close()
		}
	}()
	f, err = root.OpenFile(p.Rel, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, classify(p, err)
	}
	return f, nil
}

// classify wraps an error from open in errs.NotFound or errs.Invalid if the requested path is at
// fault. An error without an errno is os.Root's report that the path escapes the directory. ENXIO
// results from opening a socket, and EINVAL from a NUL byte in the path.
func classify(p Place, err error) error {
	var errno syscall.Errno
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%q: %w", p.Virtual, errs.NotFound)
	case !errors.As(err, &errno), errno == syscall.ELOOP, errno == syscall.ENAMETOOLONG, errno == syscall.ENXIO, errno == syscall.EINVAL:
		return fmt.Errorf("%q can't be read: %w: %w", p.Virtual, err, errs.Invalid)
	default:
		return fmt.Errorf("open %q: %w", p.Virtual, err)
	}
}

// owners caches names of users and groups. Keys are "u" or "g" and the ID: "u0", "g0".
type owners map[string]string

func (o owners) info(path string, st fs.FileInfo) Info {
	i := Info{Path: path, Size: max(0, st.Size()), Modified: st.ModTime()}
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		i.Nlink, i.Mode = uint32(sys.Nlink), sys.Mode
		i.UID, i.GID = o.user(sys.Uid), o.group(sys.Gid)
	}
	return i
}

// user returns the name of a user, or the ID if the user has no name.
func (o owners) user(id uint32) string {
	return o.name("u", id, func(n string) (string, error) {
		u, err := user.LookupId(n)
		if err != nil {
			return "", err
		}
		return u.Username, nil
	})
}

func (o owners) group(id uint32) string {
	return o.name("g", id, func(n string) (string, error) {
		g, err := user.LookupGroupId(n)
		if err != nil {
			return "", err
		}
		return g.Name, nil
	})
}

// name returns the name for an ID, calling lookup unless it is cached. kind is "u" or "g". If the
// lookup fails, the name is the ID in decimal.
func (o owners) name(kind string, id uint32, lookup func(string) (string, error)) string {
	n := strconv.FormatUint(uint64(id), 10)
	name, ok := o[kind+n]
	if !ok {
		var err error
		if name, err = lookup(n); err != nil {
			name = n
		}
		o[kind+n] = name
	}
	return name
}
