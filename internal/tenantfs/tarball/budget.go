package tarball

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"time"

	"mezzo/api/errs"
	"mezzo/api/readable"
)

// Limits bound the cost of one archive. A zero field sets no limit.
type Limits struct {
	Bytes   int64         // the content of all files, including holes
	Entries int64         // the entries, and separately the files, links and directories that they create
	Time    time.Duration // from NewBudget
}

// A stream may have this many bytes besides the content of its files: headers, padding, and data after the archive's end.
// They take no disk space, so without a limit a small upload could keep a CPU busy for hours.
const (
	maxOverhead      = 64 << 20 // or Limits.Bytes, if that is less
	overheadPerEntry = 16 << 10 // enough for two paths of the greatest length
)

// Budget counts what one archive costs, and fails the unpacking at its Limits or when its context ends. It is not safe for
// concurrent use. A nil Budget has no limits.
//
// Errors: errs.Exhausted; the cause of the context.
type Budget struct {
	ctx    context.Context
	limits Limits
	began  time.Time

	bytes, entries, created int64 // so far
	readable                int64 // how much more of the stream Reader allows
}

// NewBudget returns a Budget whose time begins now.
func NewBudget(ctx context.Context, l Limits) *Budget {
	l.Bytes, l.Entries = cmp.Or(l.Bytes, math.MaxInt64/2), cmp.Or(l.Entries, math.MaxInt64)
	return &Budget{ctx: ctx, limits: l, began: time.Now(), readable: min(l.Bytes, maxOverhead) + overheadPerEntry}
}

// check fails if the time is up.
func (b *Budget) check() error {
	if b == nil {
		return nil
	}
	if b.limits.Time != 0 && time.Since(b.began) > b.limits.Time {
		return fmt.Errorf("unpacking takes longer than %v: %w", b.limits.Time, errs.Exhausted)
	}
	return context.Cause(b.ctx)
}

// addEntry charges an entry and the size that it declares, before any of its content is read.
func (b *Budget) addEntry(h *tar.Header) error {
	if b == nil {
		return nil
	}
	b.entries++
	b.readable += overheadPerEntry
	if b.entries > b.limits.Entries {
		return b.tooMany()
	}
	if !isFile(h) { // such an entry has no content, whatever size it declares
		return b.check()
	}
	return b.addBytes(max(h.Size, 0))
}

func isFile(h *tar.Header) bool {
	return h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeCont || h.Typeflag == tar.TypeGNUSparse
}

func (b *Budget) addBytes(n int64) error {
	if b == nil {
		return nil
	}
	if n > b.limits.Bytes-b.bytes {
		return fmt.Errorf("the unpacked files exceed the limit of %s: %w", readable.Bytes(float64(b.limits.Bytes)), errs.Exhausted)
	}
	b.bytes += n
	b.readable += n
	return b.check()
}

// addCreated charges n new files, directories or links.
func (b *Budget) addCreated(n int) error {
	if b == nil {
		return nil
	}
	b.created += int64(n)
	if b.created > b.limits.Entries {
		return b.tooMany()
	}
	return nil
}

func (b *Budget) tooMany() error {
	return fmt.Errorf("the archive has more than %d files: %w", b.limits.Entries, errs.Exhausted)
}

// Reader limits the uncompressed stream of the archive. The limit is needed at this level because package tar may skip
// any amount of data within a single call. Extract calls it itself; callers need it for data after the archive's end.
func (b *Budget) Reader(r io.Reader) io.Reader {
	if b == nil {
		return r
	}
	return budgetReader{b, r}
}

type budgetReader struct {
	budget *Budget
	from   io.Reader
}

func (r budgetReader) Read(p []byte) (int, error) {
	if err := r.budget.check(); err != nil {
		return 0, err
	}
	n, err := r.from.Read(p)
	r.budget.readable -= int64(n)
	if r.budget.readable < 0 {
		return 0, fmt.Errorf("the archive has too much data that belongs to no file: %w", errs.Exhausted)
	}
	return n, err
}
