package fetch

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"
)

// A file's name decides whether it is unpacked, so that a .jar stays as it is. Its content decides how,
// as with `tar -xf`, because names are often wrong: a web server may decompress a .tar.gz, for example.

// archiveKind is what the name of a file promises.
type archiveKind int

const (
	notArchive archiveKind = iota
	fileTree               // a tar or zip archive
	singleFile             // one compressed file
)

// treeSuffixes are the endings of names that promise a fileTree.
var treeSuffixes = []string{".tar", ".tgz", ".tar.gz", ".tbz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz", ".tzst", ".tar.zst", ".zip"}

// archiveOf returns the kind of archive that a file name promises.
func archiveOf(name string) archiveKind {
	// A file named just ".gz" is not an archive.
	endsIn := func(suffix string) bool { return strings.HasSuffix(name, suffix) && path.Base(name) != suffix }
	switch {
	case slices.ContainsFunc(treeSuffixes, endsIn):
		return fileTree
	case endsIn(".gz"):
		return singleFile
	}
	return notArchive
}

// format is what the first bytes of a file reveal.
type format int

const (
	unknownFormat format = iota
	tarFormat
	zipFormat
	gzipFormat
	bzip2Format
	xzFormat
	zstdFormat
)

// magicNumbers maps the first bytes of a file to its format. None is a prefix of another.
var magicNumbers = map[string]format{
	"PK\x03\x04": zipFormat, "PK\x05\x06": zipFormat, // the second is an empty archive
	"\x1f\x8b": gzipFormat, "BZh": bzip2Format, "\xfd7zXZ\x00": xzFormat,
	"\x28\xb5\x2f\xfd": zstdFormat, "\x50\x2a\x4d\x18": zstdFormat, // pzstd begins with the second
}

// formatOf returns the format of a stream without consuming it.
func formatOf(r *bufio.Reader) format {
	head, _ := r.Peek(r.Size()) // the caller meets any error when it reads
	// Try tar first: it begins with a member's name, which may look like a magic number.
	if _, err := tar.NewReader(bytes.NewReader(head)).Next(); err == nil {
		return tarFormat
	}
	for magic, f := range magicNumbers {
		if bytes.HasPrefix(head, []byte(magic)) {
			return f
		}
	}
	return unknownFormat
}

// maxDictionary limits the dictionary of xz and zstd, and thus the decoder's memory, in bytes. It is
// enough for the output of `xz -9` and `zstd -19`.
const maxDictionary = 64 << 20

// decompress returns the content of a stream in format f. It is r's own if f is no compression.
func (f format) decompress(r io.Reader) (io.ReadCloser, error) {
	switch f {
	case gzipFormat:
		z, err := gzip.NewReader(r)
		return &paddedGzipReader{z}, err
	case bzip2Format:
		return io.NopCloser(bzip2.NewReader(r)), nil
	case xzFormat:
		z, err := xz.NewReader(r, maxDictionary)
		return io.NopCloser(z), err
	case zstdFormat:
		z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxDictionary))
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	default:
		return io.NopCloser(r), nil
	}
}

// paddedGzipReader ignores trailing bytes after the end of a gzip stream. Some tools append such
// padding, and the gzip command ignores it too.
type paddedGzipReader struct{ *gzip.Reader }

func (p *paddedGzipReader) Read(b []byte) (int, error) {
	n, err := p.Reader.Read(b)
	if errors.Is(err, gzip.ErrHeader) { // gzip.Reader tried to parse the padding as another stream
		err = io.EOF
	}
	return n, err
}
