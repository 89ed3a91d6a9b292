package bundle

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/tenantfs/tarball"
)

// Modes selects the permissions of unpacked files.
type Modes int

// The choices of permissions. Group and others can never write.
const (
	Original Modes = iota // as in the archive
	Readable              // every user can read each file, and run it if its owner can
)

// maxDepth limits how deeply directories nest.
const maxDepth = 64

// limits are those of a bundle. An entry for the top directory comes in addition.
var limits = tarball.Limits{Bytes: uploads.MaxBundleBytes, Entries: uploads.MaxBundleEntries + 1, Time: time.Hour}

// Unpack extracts a tar archive into the empty directory dir. The archive may be hostile. Unpack creates only
// files, directories and symlinks, without special bits, and within the limits in package uploads. It never
// replaces a file and never writes through a symlink. After an error, dir may contain a part of the archive.
// All entries without a modification time get the same one, so that make finds none of them out of date.
//
// Errors: errs.Invalid, errs.Exhausted; those of r and of the file system.
func Unpack(r io.Reader, dir string, modes Modes) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	u := &unpacker{modes: modes, seen: map[string]bool{}, began: time.Now()}
	err = tarball.Extract(io.LimitReader(r, uploads.MaxBundleBytes), root, tarball.Options{
		Admit: u.admit, ExactModes: true, OpenEnded: true, Budget: tarball.NewBudget(context.Background(), limits),
	})
	switch {
	case errors.Is(err, tarball.ErrNotTar):
		return fmt.Errorf("it is not an uncompressed tar archive: %w", errs.Invalid)
	case errors.Is(err, errs.Conflict): // dir was empty, so the archive contradicts itself
		return fmt.Errorf("%s: %w", errs.Text(err), errs.Invalid)
	}
	return err
}

// unpacker applies the rules for bundles to the entries of one archive.
type unpacker struct {
	modes Modes
	seen  map[string]bool // the paths of its files and symlinks
	began time.Time
}

// entryPath returns the clean path of an entry.
func entryPath(h *tar.Header) (string, error) {
	name, err := tarball.CleanName(h.Name)
	if len(name) > uploads.MaxBundlePath || len(h.Linkname) > uploads.MaxBundlePath || strings.Count(name, "/") >= maxDepth {
		return "", fmt.Errorf("a path can have at most %d bytes and %d parts: %w", uploads.MaxBundlePath, maxDepth, errs.Invalid)
	}
	return name, err
}

// admit refuses an entry that a bundle can't have, and sets the mode and the time that it gets.
func (u *unpacker) admit(h *tar.Header) error {
	name, err := entryPath(h)
	if err != nil {
		return err
	}
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") { // it would take more space than the quota has counted
			return fmt.Errorf("a bundle can't contain sparse files: %w", errs.Invalid)
		}
	}
	switch h.Typeflag {
	case tar.TypeXGlobalHeader:
	case tar.TypeDir:
		h.Mode |= 0o700
	case tar.TypeReg, tar.TypeSymlink:
		if u.seen[name] {
			return fmt.Errorf("the archive has it twice: %w", errs.Invalid)
		}
		u.seen[name] = true
	default:
		return fmt.Errorf("a bundle can contain only files, directories and symlinks: %w", errs.Invalid)
	}
	h.Mode = u.perm(h.Mode)
	if h.ModTime.Equal(noTime) {
		h.ModTime = u.began
	}
	return nil
}

// perm returns the permissions for an entry with this mode.
func (u *unpacker) perm(mode int64) int64 {
	switch {
	case u.modes == Original:
		return mode & 0o755
	case mode&0o100 != 0:
		return 0o755
	default:
		return 0o644
	}
}
