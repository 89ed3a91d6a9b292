package fetch

import (
	"archive/zip"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
)

// maxZipDirectory limits the size of a zip file's central directory, which archive/zip loads into
// memory. It is enough for a million files with short names.
const maxZipDirectory = 64 << 20

// zipFlagEncrypted is the header flag of a password-protected member.
const zipFlagEncrypted = 1

// unpackZip unpacks a zip file. As with tar, if several members have the same name, the last one
// wins.
func (x *extraction) unpackZip(file *os.File) error {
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
		if err := x.unpackZipMember(member); err != nil {
			return err
		}
	}
	return nil
}

// unpackZipMember creates the file, directory or symlink that m describes. The target of a symlink
// is stored as the member's content.
func (x *extraction) unpackZipMember(m *zip.File) error {
	mode := m.Mode()
	switch {
	case m.Flags&zipFlagEncrypted != 0:
		return unsupported("%q is encrypted", m.Name)
	case mode.IsDir() || strings.HasSuffix(m.Name, "/"):
		return x.createDir(m.Name, mode, m.Modified)
	case mode&fs.ModeSymlink != 0:
		return x.withZipContent(m, func(r io.Reader) error {
			target, err := io.ReadAll(io.LimitReader(r, maxName+1)) // +1, so that createSymlink detects an overlong target
			if err != nil {
				return err
			}
			return x.createSymlink(m.Name, string(target))
		})
	case !mode.IsRegular():
		return invalid("%q is a device or a pipe", m.Name)
	}
	if mode.Perm() == 0 {
		mode = fileMode // the archive does not record permissions
	}
	return x.withZipContent(m, func(r io.Reader) error { return x.createFile(m.Name, mode, m.Modified, r) })
}

// withZipContent calls use with the decompressed content of m.
func (x *extraction) withZipContent(m *zip.File, use func(io.Reader) error) error {
	r, err := m.Open()
	if errors.Is(err, zip.ErrAlgorithm) {
		return unsupported("%q is compressed by method %d", m.Name, m.Method)
	}
	if err != nil {
		return decodeError(err)
	}
	err = use(&memberReader{r})
	_ = r.Close() // closing a reader can't lose data
	return err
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
		return 0, invalid("the zip file's central directory is too large")
	}
	return n, err
}
