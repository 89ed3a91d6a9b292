// Package input copies uploaded files into a sandbox, and later removes the copies that the task has not touched.
//
// A copy is untouched if its path still leads to the same inode with the same ctime. The kernel sets the ctime at each write,
// rename, new link and change of metadata, and a task can't set it. So a file stays if the task has written it, also with the same
// bytes. See docs/design/jobs.md#a-copy-of-the-users-directory.
//
// A ctime can miss a write: on some file systems one through mmap, and after a reboot any, because the package syncs nothing. A file
// must then also have the content of its original.
package input

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/mezzo/uploads"
	"mezzo/internal/pause"
	"mezzo/internal/tenantfs"
)

// Records is a directory that no task can reach. It has a file for each container with copies, which describes them. Calls for the
// same container must not overlap.
type Records struct {
	Dir  string
	Boot string // the kernel's boot ID
}

// record is the content of a file in Records.
type record struct {
	Boot    string
	From    string // the path of the originals
	Sandbox string // its path
	Copies  []copied
}

// copied describes a file, symlink or directory as it was before the task started.
type copied struct {
	Name    []byte   `json:"n"` // need not be UTF-8
	Inode   uint64   `json:"i"`
	Changed int64    `json:"c"`           // its ctime, in nanoseconds
	Content []copied `json:"d,omitempty"` // of a directory
}

// bufferBytes is how much of a file is read at a time.
const bufferBytes = 256 << 10

// maxNameBytes limits the memory for the names in one directory of a bundle.
const maxNameBytes = uploads.MaxBundleEntries * 2 * unix.NAME_MAX

// Copy copies the unpacked bundle at from into the sandbox of a container that has not started, and gives the copies to a user. It
// replaces files that exist, as after an interrupted Copy. It never replaces a directory or the task's logs. from must stay until Clean.
//
// Errors: those of ctx and of the file system. Clean then removes what was copied.
func (r Records) Copy(ctx context.Context, container, from, sandbox string, uid, gid uint32) error {
	source, err := tenantfs.OpenDir(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := tenantfs.OpenDir(sandbox)
	if err != nil {
		return err
	}
	defer target.Close()
	c := copier{ctx: ctx, like: tenantfs.Metadata{UID: uid, GID: gid, Modified: time.Now().UnixNano()}, buf: make([]byte, bufferBytes)}
	copies, err := c.copyAll(source, target, uploads.IsOutputName)
	text, _ := json.Marshal(record{r.Boot, from, sandbox, copies}) // It has nothing that JSON can't encode.
	return errors.Join(err, os.MkdirAll(r.Dir, 0o700), os.WriteFile(filepath.Join(r.Dir, container), text, 0o600), awaitTick(ctx, sandbox))
}

// awaitTick returns when the file system of dir would give a file a later ctime than all that it has given so far. Its clock may
// advance only every few milliseconds, or once a second.
func awaitTick(ctx context.Context, dir string) error {
	var first unix.Timespec
	for {
		var st unix.Stat_t
		if err := errors.Join(unix.Utimes(dir, nil), unix.Stat(dir, &st)); err != nil {
			return err
		}
		if first == (unix.Timespec{}) {
			first = st.Ctim
		} else if st.Ctim != first {
			return nil
		}
		if err := pause.For(ctx, time.Millisecond); err != nil {
			return err
		}
	}
}

// copier is the state of one Copy.
type copier struct {
	ctx  context.Context
	like tenantfs.Metadata // the owner and the time of all copies; with one time, make finds nothing out of date
	buf  []byte
}

// copyAll copies the content of a directory. skip may be nil. After an error, the result describes what has been copied.
func (c *copier) copyAll(from, to *tenantfs.Dir, skip func(name string) bool) (all []copied, err error) {
	names, _, err := from.Names(maxNameBytes)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		st, err := from.Stat(name)
		if err := errors.Join(err, c.ctx.Err()); err != nil {
			return all, err
		}
		old, err := to.Stat(name)
		hasDir := err == nil && isDir(&old)
		if skip != nil && skip(name) || hasDir && !isDir(&st) { // such a directory is a volume, or its mount point
			continue
		}
		if err == nil && !hasDir {
			if err := to.Remove(name); err != nil {
				return all, err
			}
		}
		content, copyErr := c.copyOne(from, to, name, &st)
		metadata := c.like
		metadata.Mode = st.Mode
		if st, err = to.SetMetadata(name, metadata); err == nil {
			all = append(all, copied{[]byte(name), st.Ino, st.Ctim.Nano(), content})
		}
		if copyErr != nil {
			return all, copyErr
		} else if err != nil {
			return all, err
		}
	}
	return all, nil
}

func isDir(st *unix.Stat_t) bool { return st.Mode&unix.S_IFMT == unix.S_IFDIR }

// copyOne creates the copy of a name that st describes. For a directory, it returns the content.
func (c *copier) copyOne(from, to *tenantfs.Dir, name string, st *unix.Stat_t) ([]copied, error) {
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		return nil, c.copyFile(from, to, name, st.Size)
	case unix.S_IFLNK:
		target, err := from.Readlink(name)
		if err != nil {
			return nil, err
		}
		return nil, to.Symlink(name, target)
	}
	if err := to.Mkdir(name); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	source, err := from.Sub(name)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	target, err := to.Sub(name)
	if err != nil {
		return nil, err
	}
	defer target.Close()
	return c.copyAll(source, target, nil)
}

func (c *copier) copyFile(from, to *tenantfs.Dir, name string, size int64) (err error) {
	source, err := from.Open(name, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := to.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	if size > int64(len(c.buf)) && target.Clone(source, 0) == nil {
		return nil
	}
	for at := int64(0); at < size && err == nil; at += int64(len(c.buf)) {
		part := c.buf[:min(size-at, int64(len(c.buf)))]
		if err = errors.Join(c.ctx.Err(), source.Fill(part, at)); err == nil {
			err = target.Put(part, at)
		}
	}
	return err
}

// Clean removes the untouched copies from the sandbox of a container, if it has any, and then forgets them. No process of the
// container may be left. If Clean is interrupted, call it again.
//
// Errors: those of the file system; some copies then stay until the sandbox is removed.
func (r Records) Clean(container string) error {
	file := filepath.Join(r.Dir, container)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var rec record
	if err == nil && json.Unmarshal(text, &rec) == nil { // a crash may have cut the file off
		err = rec.clean(r.Boot)
	}
	if err = errors.Join(err, os.Remove(file)); err != nil {
		return fmt.Errorf("remove the unchanged copies of uploaded files: %w", err)
	}
	return nil
}

func (rec *record) clean(boot string) error {
	sandbox, err := tenantfs.OpenDir(rec.Sandbox)
	if err != nil {
		return err
	}
	defer sandbox.Close()
	if rec.Boot == boot && sandbox.TracksWrites() {
		return removeUntouched(sandbox, nil, rec.Copies)
	}
	originals, err := tenantfs.OpenDir(rec.From)
	if err != nil {
		return err
	}
	defer originals.Close()
	return removeUntouched(sandbox, originals, rec.Copies)
}

// removeUntouched removes the untouched ones among the copies in dir. Unless originals is nil, a file must also equal the one there.
// It returns the first error.
func removeUntouched(dir, originals *tenantfs.Dir, copies []copied) (first error) {
	for _, c := range copies {
		name := string(c.Name)
		st, err := dir.Stat(name)
		if err != nil || st.Ino != c.Inode {
			continue
		}
		isUntouched, hasNothingNew := st.Ctim.Nano() == c.Changed, true // cleanDir changes the ctime
		if isDir(&st) {
			hasNothingNew, err = cleanDir(dir, originals, name, c.Content)
		} else if isUntouched && originals != nil && st.Mode&unix.S_IFMT == unix.S_IFREG {
			hasNothingNew, err = equalsOriginal(dir, originals, name, st.Size)
		}
		if err == nil && isUntouched && hasNothingNew {
			err = dir.Remove(name)
		}
		if first == nil {
			first = err
		}
	}
	return first
}

// cleanDir calls removeUntouched for a subdirectory, and reports whether that is empty afterwards.
func cleanDir(parent, originals *tenantfs.Dir, name string, copies []copied) (isEmpty bool, err error) {
	dir, err := parent.Sub(name)
	if err != nil {
		return false, err
	}
	defer dir.Close()
	if originals != nil {
		if originals, err = originals.Sub(name); err != nil {
			return false, err
		}
		defer originals.Close()
	}
	err = removeUntouched(dir, originals, copies)
	_, _, notEmpty := dir.Names(0)
	return notEmpty == nil, err
}

// equalsOriginal reports whether a file of size bytes in dir has the same content as its original.
func equalsOriginal(dir, originals *tenantfs.Dir, name string, size int64) (bool, error) {
	if st, err := originals.Stat(name); err != nil || st.Size != size {
		return false, err
	}
	var files [2]*tenantfs.File
	for i, d := range []*tenantfs.Dir{dir, originals} {
		f, err := d.Open(name, os.O_RDONLY)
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
