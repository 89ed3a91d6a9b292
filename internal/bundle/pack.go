// Package bundle packs a file or a directory tree into a tar archive, and unpacks it.
//
// The archive depends only on names, contents, permissions and the targets of symlinks. Times, owners and
// the write permission of group and others are left out, so two checkouts of a repository have the same digest.
// Only a Layer also has modification times.
package bundle

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/credfile"
)

// Options change what Pack takes from a directory. Their paths are relative to it, such as "conf/data".
type Options struct {
	Skip func(path string) bool // reports whether to leave out a file or directory; may be nil
	// Dirs and Files are added empty if the tree lacks them. A bundle is read-only, so it must contain the
	// mount points of the volumes below it.
	Dirs, Files []string
	IsKey       KeyTest // may be nil
}

// Archive is a packed file or tree. It holds the list of the files, but not their contents.
type Archive struct {
	Bundle  uploads.Bundle // how a task names it
	Size    int64          // of the tar archive, in bytes
	Entries int            // files, directories and symlinks; 0 for an empty directory
	Source  string         // where the files are, for messages

	// These have relative paths, and that of a directory ends with a slash.
	Ignored []string // left out because of an ignore file; Pack reads ignore files only for stores of credentials
	Own     []string // mezzo's own files, which are left out; each path is followed by what the file is: "old/b.tar (a backup)"
	// Credentials lists the stores of credentials in the archive on which no ignore file has decided. Ask before you upload them.
	// For a single file, it says what that file may be.
	Credentials []string
	// Keys maps each text in the archive that may be a cluster's key to its file. package push checks them with the cluster.
	Keys map[string]string

	// Only PackProject and ScanProject set these.
	Unusable []string // left out because they are devices, pipes or sockets, or have a reserved name
	Dangling []string // symlinks whose target the archive lacks
	// OuterDirs maps each of Dangling that leads to a directory outside of the source to its target. A program may take it for empty.
	OuterDirs map[string]string
	// InnerRules lists each IgnoreFile in a subdirectory that has Ignored entries. It overrides the IgnoreFile at the top.
	InnerRules []string

	entries map[string]entry // by their path in the archive
}

// entry is a file, directory or symlink. A file's content is at source, or else in content.
type entry struct {
	mode    fs.FileMode
	size    int64
	source  string
	content []byte
	target  string // of a symlink

	modified time.Time // only ScanProject sets it
}

// soleFile is the name of the file in the archive of a single file.
const soleFile = "file"

// Pack reads a file or a directory tree and computes its digest. It needs no cluster. It follows source itself
// if that is a symlink, and keeps the symlinks below it as they are. It leaves out mezzo's own logins, keys and backups, and the stores of
// credentials that an ignore file excludes.
//
// Errors: *OwnError if source itself is one of mezzo's files; errs.Invalid for a device, pipe or socket; errs.Exhausted beyond
// the limits in package uploads; those of the file system, such as fs.ErrNotExist.
func Pack(source string, o Options) (*Archive, error) {
	a := &Archive{Source: source, entries: map[string]entry{}}
	if err := a.scan(o); err != nil {
		return nil, fmt.Errorf("pack %s: %w", source, err)
	}
	if err := a.hash(); err != nil {
		return nil, fmt.Errorf("pack %s: %w", source, err)
	}
	return a, nil
}

// PackContent is like Pack for a single file that is in memory.
//
// Errors: *OwnError; errs.Exhausted.
func PackContent(content []byte, mode fs.FileMode) (*Archive, error) {
	a := &Archive{Source: "inline content", Bundle: uploads.Bundle{Path: soleFile}}
	a.entries = map[string]entry{soleFile: {mode: mode.Perm(), size: int64(len(content)), content: content}}
	if err := (&screen{Archive: a}).admitNamed(credfile.Inspect("", int64(len(content)), bytes.NewReader(content))); err != nil {
		return nil, err
	}
	return a, a.hash()
}

// scan lists the entries.
func (a *Archive) scan(o Options) error {
	s, err := newScreen(a, o.IsKey)
	if err != nil {
		return err
	}
	root := s.root
	var total int64
	err = filepath.Walk(root, func(file string, info fs.FileInfo, walkErr error) error {
		name, err := filepath.Rel(root, file)
		switch {
		case err != nil:
			return err
		case name != "." && o.Skip != nil && o.Skip(name):
			if info != nil && info.IsDir() {
				return filepath.SkipDir
			}
			return nil
		case walkErr != nil || name == "." && info.IsDir():
			return walkErr
		case name == ".":
			name = soleFile
			a.Bundle.Path = soleFile
		case info.IsDir() && !s.admitDirectory(name):
			return filepath.SkipDir
		case info.Mode().IsRegular():
			if admitted, err := s.admit(name, info.Size()); !admitted {
				return err
			}
		}
		e := entry{mode: info.Mode()}
		switch info.Mode().Type() {
		case 0:
			e.source, e.size = file, info.Size()
		case fs.ModeSymlink:
			e.target, err = os.Readlink(file)
		case fs.ModeDir:
		default:
			return fmt.Errorf("%s is a device, pipe or socket: %w", file, errs.Invalid)
		}
		a.entries[name] = e
		total += e.size
		if err != nil {
			return err
		}
		return checkLimits(len(a.entries), total)
	})
	if err != nil || a.Bundle.Path != "" {
		return err
	}
	for _, name := range o.Dirs {
		a.addMissing(name, fs.ModeDir|0o755)
	}
	for _, name := range o.Files {
		a.addMissing(name, 0o644)
	}
	return nil
}

// addMissing adds an empty entry and its parents, unless they exist.
func (a *Archive) addMissing(name string, mode fs.FileMode) {
	for name = path.Clean(name); name != "." && name != "/"; name = path.Dir(name) {
		if _, exists := a.entries[name]; !exists {
			a.entries[name] = entry{mode: mode}
		}
		mode = fs.ModeDir | 0o755
	}
}

func checkLimits(entries int, size int64) error {
	if entries > uploads.MaxBundleEntries || size > uploads.MaxBundleBytes {
		return fmt.Errorf("a bundle can have at most %d files and %d MiB: put these files into an image: %w",
			uploads.MaxBundleEntries, uploads.MaxBundleBytes>>20, errs.Exhausted)
	}
	return nil
}

// hash sets the digest and the size.
func (a *Archive) hash() (err error) {
	if a.Bundle.Digest, a.Size, err = digestOf(a.Write); err != nil {
		return err
	}
	a.Entries = len(a.entries)
	return checkLimits(a.Entries, a.Size)
}

// digestOf returns the digest and the size of what write writes.
func digestOf(write func(io.Writer) error) (_ digest.Digest, size int64, err error) {
	digester := digest.SHA256.Digester()
	counted := &counter{Writer: digester.Hash()}
	err = write(counted)
	return digester.Digest(), counted.bytes, err
}

type counter struct {
	io.Writer
	bytes int64
}

func (c *counter) Write(p []byte) (int, error) {
	c.bytes += int64(len(p))
	return c.Writer.Write(p)
}

// Write reads the files again and writes the tar archive. If one has changed since Pack, Write fails or the
// archive has another digest.
func (a *Archive) Write(w io.Writer) error {
	return a.write(w, slices.Sorted(maps.Keys(a.entries)), false /* withTimes */) // a directory sorts before its content
}

// write writes a tar archive of some entries.
func (a *Archive) write(w io.Writer, names []string, withTimes bool) error {
	tw := tar.NewWriter(w)
	for _, name := range names {
		if err := a.entries[name].write(tw, name, withTimes); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return tw.Close()
}

func (e entry) write(tw *tar.Writer, name string, withTime bool) error {
	h := &tar.Header{Name: name, Typeflag: tar.TypeReg, Size: e.size, Mode: int64(e.mode & 0o755), Format: tar.FormatGNU}
	if withTime {
		h.ModTime, h.Format = archiveTime(e.modified), tar.FormatPAX // the other formats have only seconds
	}
	switch e.mode.Type() {
	case fs.ModeDir:
		h.Typeflag = tar.TypeDir
	case fs.ModeSymlink:
		h.Typeflag, h.Linkname, h.Mode = tar.TypeSymlink, e.target, 0o777
	default:
	}
	if _, err := entryPath(h); err != nil {
		return err
	}
	if err := tw.WriteHeader(h); err != nil {
		return err
	}
	var content io.Reader = bytes.NewReader(e.content)
	if e.source != "" {
		f, err := os.OpenFile(e.source, os.O_RDONLY|syscall.O_NONBLOCK, 0) // package os would set and clear that flag with four system calls
		if err != nil {
			return err
		}
		defer f.Close()
		content = f
	}
	if n, err := io.CopyN(tw, content, e.size); n < e.size && errors.Is(err, io.EOF) {
		return fmt.Errorf("the file has changed while it was read: %w", errs.Conflict)
	} else if err != nil {
		return err
	}
	return nil
}
