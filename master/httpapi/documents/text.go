package documents

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"io"
	"slices"
)

// Text is encoded data held as a list of byte slices, like net.Buffers. The slices are shared
// between Texts and must not be modified.
type Text [][]byte

// writeBufferBytes is the size of the buffer in which Write combines small pieces.
const writeBufferBytes = 64 << 10

// Size returns the length in bytes.
func (t Text) Size() (n int) {
	for _, piece := range t {
		n += len(piece)
	}
	return n
}

// Bytes returns a copy of the text as a single slice.
func (t Text) Bytes() []byte { return slices.Concat(t...) }

// Write writes the whole text to w.
func (t Text) Write(w io.Writer) error {
	if len(t) == 1 {
		_, err := w.Write(t[0])
		return err
	}
	b := bufio.NewWriterSize(w, writeBufferBytes)
	for _, piece := range t {
		if _, err := b.Write(piece); err != nil {
			return err
		}
	}
	return b.Flush()
}

// Gzip returns the text compressed.
func (t Text) Gzip() []byte {
	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	_ = t.Write(z) // writing to a bytes.Buffer cannot fail
	_ = z.Close()
	return out.Bytes()
}
