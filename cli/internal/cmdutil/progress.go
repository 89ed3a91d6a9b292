package cmdutil

import (
	"io"
	"time"

	"mezzo/api/readable"
)

// Counting returns a reader that prints every few seconds how much it has read, as in "received 1.2 GiB".
func (o *Operator) Counting(r io.Reader, verb string) io.Reader {
	return &countingReader{source: r, shown: time.Now(), show: func(n int64) { o.Progress("%s %s", verb, readable.Bytes(float64(n))) }}
}

type countingReader struct {
	source io.Reader
	bytes  int64
	shown  time.Time // of the last call of show
	show   func(bytes int64)
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p)
	r.bytes += int64(n)
	if time.Since(r.shown) >= 5*time.Second {
		r.shown = time.Now()
		r.show(r.bytes)
	}
	return n, err
}
