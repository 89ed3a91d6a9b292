package kopiarepo

import (
	"bytes"
	"hash"

	"github.com/kopia/kopia/repo/hashing"
)

// noBytes is an empty gather.Bytes. kopia's exported functions take that type, but its package is internal. So callers
// copy this value, and set its field Slices.
var noBytes = secondParameter(hashing.HashFunc(nil))

func secondParameter[T any](func([]byte, T) []byte) (zero T) { return zero }

// buffer is a blob.OutputBuffer.
type buffer struct{ bytes.Buffer }

func (b *buffer) Length() int { return b.Len() }

// digest is a blob.OutputBuffer that keeps only a hash.
type digest struct {
	hash.Hash
	length int
}

func (d *digest) Length() int { return d.length }

func (d *digest) Reset() {
	d.length = 0
	d.Hash.Reset()
}

func (d *digest) Write(data []byte) (int, error) {
	d.length += len(data)
	return d.Hash.Write(data)
}
