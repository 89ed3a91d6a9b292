package input

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/api/mezzo/uploads"
	"mezzo/internal/tenantfs"
)

// bufferBytes is how much of a file is read at a time.
const bufferBytes = 256 << 10

// maxNameBytes limits the memory for the names in one directory of a bundle.
const maxNameBytes = uploads.MaxBundleEntries * 2 * unix.NAME_MAX

// merged is one uploaded directory. It has that directory of each layer, the first of which hides the others.
type merged []*tenantfs.Dir

// open returns the uploaded directory at a path, which is "." for the top. The result is empty if there is none.
func (u Upload) open(path string) (m merged, err error) {
	for _, layer := range u.Layers {
		dir, err := tenantfs.OpenDir(layer)
		if err != nil {
			m.close()
			return nil, err
		}
		m = append(m, dir)
	}
	for name := range strings.SplitSeq(path, "/") {
		parent := m
		m, err = parent.sub(name)
		parent.close()
		if err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (m merged) close() {
	for _, dir := range m {
		dir.Close()
	}
}

// sub opens a subdirectory. The result is empty if there is none.
func (m merged) sub(name string) (sub merged, _ error) {
	for _, dir := range m {
		next, err := dir.Sub(name)
		switch {
		case err == nil:
			sub = append(sub, next)
		case errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP): // a file or a symlink hides the later layers
			return sub, nil
		case !errors.Is(err, fs.ErrNotExist):
			sub.close()
			return nil, err
		}
	}
	return sub, nil
}

// each calls visit for each name, with the first layer that has it.
func (m merged) each(visit func(layer *tenantfs.Dir, name string, st *unix.Stat_t) error) error {
	seen := map[string]bool{}
	for _, layer := range m {
		names, _, err := layer.Names(maxNameBytes)
		if err != nil {
			return err
		}
		for _, name := range names {
			if seen[name] {
				continue
			}
			seen[name] = true
			st, err := layer.Stat(name)
			if err == nil {
				err = visit(layer, name, &st)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Has reports whether the upload has a name at its top.
func (u Upload) Has(name string) bool {
	return slices.ContainsFunc(u.Layers, func(layer string) bool {
		_, err := os.Lstat(filepath.Join(layer, name))
		return err == nil
	})
}

// makeWay removes the files and symlinks from the sandbox whose paths the upload has too, such as fetched ones. It keeps the task's
// output, and all directories, which may be volumes or their mount points.
func (u Upload) makeWay(ctx context.Context) error {
	return tenantfs.Walk(ctx, u.Sandbox, func(e *tenantfs.Entry) error {
		path, err := e.Path()
		if top, _, _ := strings.Cut(path, "/"); err != nil || e.IsDir() || uploads.IsOutputName(path) || !u.Has(top) {
			return nil //nolint:nilerr // no upload has a path that is too long
		}
		dir, err := u.open(filepath.Dir(path))
		defer dir.close()
		if slices.ContainsFunc(dir, func(d *tenantfs.Dir) bool { _, err := d.Stat(e.Name); return err == nil }) {
			return e.Remove()
		}
		return err
	})
}

// Copy copies the files into the sandbox of a container that has not started, and can't have an overlay. The container sees the same
// files as in one.
//
// Errors: those of ctx and of the file system.
func (s *Store) Copy(ctx context.Context, container string, u Upload) error {
	if err := errors.Join(u.makeWay(ctx), s.write(container, record{Upload: u, IsCopy: true})); err != nil {
		return err
	}
	return u.withDirs(".", ".", u.newCopier(ctx, ".copy-"+container).copyAll)
}

// withDirs opens an uploaded directory and a directory of the sandbox for use. Both paths are relative to the top.
func (u Upload) withDirs(from, to string, use func(from merged, to *tenantfs.Dir) error) error {
	source, err := u.open(from)
	if err != nil {
		return err
	}
	defer source.close()
	target, err := tenantfs.OpenDir(u.Sandbox)
	for name := range strings.SplitSeq(to, "/") {
		if err != nil {
			return err
		}
		parent := target
		target, err = parent.Sub(name)
		parent.Close()
	}
	if err != nil {
		return err
	}
	defer target.Close()
	return use(source, target)
}

// withSubdirs is like withDirs for a subdirectory of both from and to. It does nothing if the task has replaced that subdirectory.
// If to is nil, use gets nil too.
func withSubdirs(from merged, to *tenantfs.Dir, name string, use func(from merged, to *tenantfs.Dir) error) (err error) {
	var target *tenantfs.Dir
	if to != nil {
		if shows, err := showsUpload(to, name); !shows || err != nil {
			return err
		}
		if target, err = to.Sub(name); err != nil {
			return err
		}
		defer target.Close()
	}
	source, err := from.sub(name)
	if err != nil {
		return err
	}
	defer source.close()
	return use(source, target)
}

// lack is the disk space that a copier would need.
type lack tenantfs.Use

// add adds what the directory to lacks. to is nil if the directory itself is missing.
func (l *lack) add(from merged, to *tenantfs.Dir) error {
	return from.each(func(_ *tenantfs.Dir, name string, st *unix.Stat_t) error {
		parent := to
		if parent != nil {
			if _, err := parent.Stat(name); errors.Is(err, fs.ErrNotExist) {
				parent = nil
			}
		}
		if parent == nil {
			const blockBytes = 4096
			l.Bytes += (st.Size + blockBytes - 1) / blockBytes * blockBytes
			l.Files++
		}
		if st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return nil
		}
		return withSubdirs(from, parent, name, l.add)
	})
}

// copier copies uploaded files into the sandbox.
type copier struct {
	Upload
	ctx  context.Context
	temp string // the name of each file until it is complete
	buf  []byte
}

func (u Upload) newCopier(ctx context.Context, temp string) *copier {
	return &copier{Upload: u, ctx: ctx, temp: temp, buf: make([]byte, bufferBytes)}
}

// copyAll copies what the directory to lacks, and keeps its modification time.
func (c *copier) copyAll(from merged, to *tenantfs.Dir) error {
	before, err := to.Stat(".")
	if err := errors.Join(err, to.Remove(c.temp)); err != nil {
		return err
	}
	err = from.each(func(layer *tenantfs.Dir, name string, st *unix.Stat_t) error {
		_, err := to.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			err = c.create(layer, to, name, st)
		}
		if err := errors.Join(err, c.ctx.Err()); err != nil || st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return err
		}
		return withSubdirs(from, to, name, c.copyAll)
	})
	if err != nil {
		return err
	}
	return to.SetModified(".", before.Mtim.Nano())
}

// create copies a file, a symlink or an empty directory that st describes.
func (c *copier) create(from, to *tenantfs.Dir, name string, st *unix.Stat_t) (err error) {
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		err = c.copyFile(from, to, name, st.Size)
	case unix.S_IFLNK:
		var target string
		if target, err = from.Readlink(name); err == nil {
			err = to.Symlink(c.temp, target)
		}
	default:
		err = to.Mkdir(c.temp)
	}
	if err == nil {
		_, err = to.SetMetadata(c.temp, tenantfs.Metadata{Mode: st.Mode, UID: c.UID, GID: c.GID, Modified: st.Mtim.Nano()})
	}
	if err != nil {
		return errors.Join(err, to.Remove(c.temp))
	}
	return to.Rename(c.temp, name)
}

// copyFile copies the content of a file to c.temp.
func (c *copier) copyFile(from, to *tenantfs.Dir, name string, size int64) (err error) {
	source, err := from.Open(name, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := to.Create(c.temp)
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
