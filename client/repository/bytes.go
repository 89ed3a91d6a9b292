package repository

import (
	"io"
	"strings"
)

// Bytes is the content of a small blob. It implements blob.Bytes, for which kopia exports no type.
type Bytes string

// Length implements blob.Bytes.
func (b Bytes) Length() int { return len(b) }

// WriteTo implements blob.Bytes.
func (b Bytes) WriteTo(w io.Writer) (int64, error) { return strings.NewReader(string(b)).WriteTo(w) }

// Reader implements blob.Bytes.
func (b Bytes) Reader() io.ReadSeekCloser { return closable{strings.NewReader(string(b))} }

type closable struct{ *strings.Reader }

func (closable) Close() error { return nil }
