package tarball

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"

	"mezzo/api/errs"
)

// Format is what the first bytes of a file reveal.
type Format int

// The formats.
const (
	Unknown Format = iota
	Tar
	Zip
	Gzip
	Bzip2
	Xz
	Zstd
)

// magicNumbers maps the first bytes of a file to its format. None is a prefix of another.
var magicNumbers = map[string]Format{
	"PK\x03\x04": Zip, "PK\x05\x06": Zip, // the second is an empty archive
	"\x1f\x8b": Gzip, "BZh": Bzip2, "\xfd7zXZ\x00": Xz, "\x28\xb5\x2f\xfd": Zstd,
}

// FormatOf returns the format of a stream without consuming it.
func FormatOf(r *bufio.Reader) Format {
	head, _ := r.Peek(r.Size()) // the caller meets any error when it reads
	// Try tar first: it begins with a member's name, which may look like a magic number.
	if _, err := tar.NewReader(bytes.NewReader(head)).Next(); err == nil {
		return Tar
	}
	return formatByMagic(head)
}

func formatByMagic(head []byte) Format {
	for magic, f := range magicNumbers {
		if bytes.HasPrefix(head, []byte(magic)) {
			return f
		}
	}
	if len(head) >= 4 && head[0]&0xf0 == 0x50 && string(head[1:4]) == "\x2a\x4d\x18" { // a skippable frame, as pzstd writes first
		return Zstd
	}
	return Unknown
}

// maxDictionary limits the dictionary of xz and zstd, and thus the decoder's memory, in bytes. It is
// enough for the output of `xz -9` and `zstd -19`.
const maxDictionary = 64 << 20

// Decompress returns the content of a stream in format f. It is r's own if f is no compression. The content has no
// limit, so pass it to Extract with a Budget.
//
// Errors, also of reads: errs.Corrupt; errs.Unsupported if the decoder would need too much memory.
func (f Format) Decompress(r io.Reader) (io.ReadCloser, error) {
	content, err := f.newReader(r)
	if err != nil {
		return nil, decodeError(err)
	}
	return decodingReader{content}, nil
}

func (f Format) newReader(r io.Reader) (io.ReadCloser, error) {
	switch f {
	case Gzip:
		z, err := gzip.NewReader(r)
		return &paddedGzipReader{z}, err
	case Bzip2:
		return io.NopCloser(bzip2.NewReader(r)), nil
	case Xz:
		z, err := xz.NewReader(r, maxDictionary)
		return io.NopCloser(z), err
	case Zstd:
		return newZstdReader(r, maxDictionary)
	default:
		return io.NopCloser(r), nil
	}
}

func newZstdReader(r io.Reader, maxWindow uint64) (io.ReadCloser, error) {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxWindow))
	if err != nil {
		return nil, err
	}
	return z.IOReadCloser(), nil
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

// decodingReader passes the errors of a decompressor through decodeError.
type decodingReader struct{ io.ReadCloser }

func (d decodingReader) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = decodeError(err)
	}
	return n, err
}

// decodeError classifies an error from a decompressor or archive reader. An error that already has a
// class from package errs is unchanged. Exceeding xz's memory limit is errs.Unsupported, and
// anything else is errs.Corrupt.
func decodeError(err error) error {
	for _, class := range []error{errs.Exhausted, errs.Invalid, errs.Unsupported, errs.Corrupt} {
		if errors.Is(err, class) {
			return err
		}
	}
	if errors.Is(err, xz.ErrMemlimit) {
		return fmt.Errorf("%w: %w", err, errs.Unsupported)
	}
	return fmt.Errorf("%w: %w", err, errs.Corrupt)
}
