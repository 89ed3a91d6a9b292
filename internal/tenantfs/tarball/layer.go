package tarball

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"

	"mezzo/api/errs"
)

const (
	// layerWindow limits the window of zstd in an image, in bytes. It is enough for `zstd --ultra -22` and `zstd --long`.
	layerWindow = 128 << 20
	// imageBuffer is large because each read from containerd is a call.
	imageBuffer = 1 << 20
)

// DecompressImage returns the content of an image's layer or archive, which may be compressed with gzip or zstd.
//
// Releases of containerd choose the decompressor in different ways. So DecompressImage refuses data that can be read both
// as a tar archive and as a compressed stream, and data after the end of a gzip stream.
func DecompressImage(r io.Reader) (io.ReadCloser, error) {
	return decompressImage(bufio.NewReaderSize(r, imageBuffer))
}

func decompressImage(buffered *bufio.Reader) (io.ReadCloser, error) {
	head, _ := buffered.Peek(512) // a header of tar; the caller meets any error when it reads
	f := formatByMagic(head)
	if f != Gzip && f != Zstd {
		return io.NopCloser(buffered), nil
	}
	if _, err := tar.NewReader(bytes.NewReader(head)).Next(); len(head) == 512 && !errors.Is(err, tar.ErrHeader) {
		return nil, fmt.Errorf("the data is both a tar archive and a compressed stream: %w", errs.Invalid)
	}
	if f == Gzip {
		return gzip.NewReader(buffered)
	}
	return newZstdReader(buffered, layerWindow)
}
