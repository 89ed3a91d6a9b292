package tarball

import (
	"archive/tar"
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"strings"

	"mezzo/api/errs"
)

// maxZipDirectory limits the size of a zip file's central directory, which archive/zip loads into
// memory. It is enough for a million files with short names.
const maxZipDirectory = 64 << 20

// zipFlagEncrypted is the header flag of a password-protected member.
const zipFlagEncrypted = 1

// ExtractZip is like Extract for a zip file. As with tar, if several members have the same name, the last one wins.
//
// Errors: those of Extract; errs.Corrupt; errs.Unsupported.
func ExtractZip(file *os.File, root *os.Root, o Options) error {
	return ExtractEntries(root, o, func(add AddFunc) error { return addZip(file, add) })
}

func addZip(file *os.File, add AddFunc) error {
	st, err := file.Stat()
	if err != nil {
		return err
	}
	src := &limitedReaderAt{src: file, remaining: maxZipDirectory}
	r, err := zip.NewReader(src, st.Size())
	if err != nil {
		return decodeError(err)
	}
	src.remaining = -1 // the limit applies only to the central directory, which has now been read
	for _, member := range r.File {
		if err := addZipMember(member, add); err != nil {
			return err
		}
	}
	return nil
}

// maxTargetBytes is enough to show that the target of a symlink is longer than PATH_MAX.
const maxTargetBytes = 4097

// addZipMember passes the file, directory or symlink that m describes to add. The target of a symlink
// is stored as the member's content.
func addZipMember(m *zip.File, add AddFunc) error {
	mode := m.Mode()
	h := &tar.Header{Typeflag: tar.TypeDir, Name: m.Name, Mode: int64(mode.Perm()), ModTime: m.Modified}
	switch {
	case m.Flags&zipFlagEncrypted != 0:
		return fmt.Errorf("%q is encrypted: %w", m.Name, errs.Unsupported)
	case mode.IsDir() || strings.HasSuffix(m.Name, "/"):
		return add(h, nil)
	case mode&fs.ModeSymlink == 0 && !mode.IsRegular():
		return fmt.Errorf("%q is a device or a pipe: %w", m.Name, errs.Invalid)
	}
	r, err := m.Open()
	if errors.Is(err, zip.ErrAlgorithm) {
		return fmt.Errorf("%q is compressed by method %d: %w", m.Name, m.Method, errs.Unsupported)
	}
	if err != nil {
		return decodeError(err)
	}
	defer r.Close()
	if mode&fs.ModeSymlink != 0 {
		target, err := io.ReadAll(io.LimitReader(r, maxTargetBytes))
		if err != nil {
			return decodeError(err)
		}
		h.Typeflag, h.Linkname = tar.TypeSymlink, string(target)
		return add(h, nil)
	}
	if h.Mode == 0 {
		h.Mode = 0o644 // the archive does not record permissions
	}
	h.Typeflag, h.Size = tar.TypeReg, int64(min(m.UncompressedSize64, math.MaxInt64)) // r fails if there is more
	return add(h, decodingReader{r})
}

// limitedReaderAt fails once its byte limit is exceeded. A negative value of remaining disables the
// limit.
type limitedReaderAt struct {
	src       io.ReaderAt
	remaining int
}

func (f *limitedReaderAt) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.src.ReadAt(p, offset)
	if f.remaining < 0 {
		return n, err
	}
	f.remaining -= n
	if f.remaining < 0 {
		f.remaining = 0 // a negative value would disable the limit for later reads
		return 0, fmt.Errorf("the zip file's central directory is too large: %w", errs.Invalid)
	}
	return n, err
}
