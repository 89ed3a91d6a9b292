package wal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"mezzo/api/errs"
)

// writeBytes is the size at which the writer flushes its buffer. A larger record is written in one
// piece.
const writeBytes = 1 << 20

var zeros [writeBytes]byte

// run is the writer's goroutine. It takes all batches that are queued, writes them together, syncs
// once for all of them (group commit), and reports to their callers.
func (w *WAL) run() {
	defer close(w.ended)
	for group := w.nextGroup(); len(group) > 0; group = w.nextGroup() {
		w.commit(group)
		for _, b := range group {
			b.done(cmp.Or(w.failure, b.err))
		}
		w.zeroAhead() // prepares the file so that later syncs are faster
	}
	w.sync()
	w.updateDurableMark(true)
	if w.tail.fits(recordHeaderBytes, reservedBytes) {
		w.writeInternal(kindBegin) // this final record shows the next Open that everything before it is durable
	}
	w.failure = errors.Join(w.failure, w.release())
}

// commit writes a group of batches, with one sync if any of them asks for it, and then performs
// their truncations. A batch that does not fit on the disk fails, and so do the later batches of its
// chain, which depend on it. Other chains are not affected.
func (w *WAL) commit(group []*batch) {
	write, truncateBelow := w.flush, uint64(0)
	syncDurableMark := false
	for _, b := range group {
		if len(b.records) > 0 {
			if b.chain.err == nil {
				b.chain.err = w.stage(b)
			}
			b.err = b.chain.err
		}
		if b.sync {
			write = w.sync
		}
		truncateBelow = max(truncateBelow, b.truncateBelow)
		syncDurableMark = syncDurableMark || b.syncDurableMark
		w.lost = w.lost && !b.clearLost
	}
	write()
	w.updateDurableMark(syncDurableMark)
	if w.failure != nil {
		return
	}
	w.publish()
	if truncateBelow > 0 {
		w.truncate(truncateBelow)
		w.publish()
	}
}

// stage adds a batch to the tail, starting a new segment if the batch does not fit into the current
// one. Readers see the entries only after publish.
//
// Errors: errs.Exhausted if the disk has no room for a new segment; then nothing of the batch is
// added.
func (w *WAL) stage(b *batch) error {
	// A batch without entries may use more of the space at the end of a segment, so that state can
	// still be saved on a full disk.
	stateOnly := !slices.ContainsFunc(b.records, func(r record) bool { return isEntry(r.Kind) })
	// A segment exceeds the configured size if it was created for one large batch. Once it has
	// records beyond its preamble (which ends at Base), further entries go to a new segment.
	// Otherwise a few small entries would keep the whole large file from being freed.
	leaveOversized := !stateOnly && w.tail.Bytes > w.cfg.SegmentBytes && w.tail.end() > w.tail.Base
	if leaveOversized || !w.tail.fits(b.bytes, reserve(w.tail.Bytes, stateOnly)) {
		if err := w.roll(b.bytes); err != nil {
			return fmt.Errorf("append to log %q: %w", w.cfg.Dir, err)
		}
	}
	for _, r := range b.records {
		if isState(r.Kind) {
			w.setState(r.Record)
		} else if isEntry(r.Kind) {
			w.staged = append(w.staged, w.tail.slotFor(w.tail.end(), r.Record))
		}
		w.ballot = max(w.ballot, r.Ballot)
		w.tail.put(r)
		if len(w.tail.buf) >= writeBytes {
			w.flush()
		}
		w.counts.Records++
		w.counts.StoredBytes += uint64(len(r.Payload))
	}
	return nil
}

// publish makes the records that were written visible to readers.
func (w *WAL) publish() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.staged {
		if s.Position >= w.begin {
			w.insert(s)
		}
	}
	w.staged = w.staged[:0]
	w.stats = w.counts
}

// tail is the end of the last segment, to which records are appended. It keeps the last block in
// memory and always writes whole blocks; otherwise the kernel would have to read the rest of the
// block first.
type tail struct {
	*segment
	offset  int64  // position of buf[0] in the file, a multiple of blockBytes
	buf     []byte // the last, incomplete block, and all later records that are not written yet
	flushed int    // how many bytes of buf are in the file already
	synced  int64  // offset up to which the segment is durable; never above offset + flushed
}

// reset makes s the segment to append to. synced is the offset up to which s is durable. contents
// holds the bytes of s from the given offset to the end of its last record.
func (t *tail) reset(s *segment, synced, offset int64, contents []byte) {
	whole := roundDown(int64(len(contents)), blockBytes)
	partial := contents[whole:] // only the incomplete last block stays in memory
	*t = tail{segment: s, offset: offset + whole, buf: append(t.buf[:0], partial...), flushed: len(partial), synced: synced}
}

// end returns the offset of the next record.
func (t *tail) end() int64 { return t.offset + int64(len(t.buf)) }

// fits reports whether n bytes of records fit into the segment while the reserved bytes at its end
// stay free.
func (t *tail) fits(n, reserved int64) bool { return t.end()+n <= t.Bytes-reserved }

// put adds a record in memory. The caller has checked that there is room.
func (t *tail) put(r record) {
	r.synced = t.synced
	t.buf = r.append(t.buf, t.seed(), t.end())
}

// writeInternal writes and syncs a record of kindBegin, which says where the log begins, or of
// kindSeal, which also ends a segment. Both store the lowest untruncated position, and reuse the
// Ballot field for the number of the oldest segment that is still needed.
func (w *WAL) writeInternal(kind uint8) {
	w.tail.put(record{Record: Record{Kind: kind, Position: w.begin, Ballot: w.firstNeeded}})
	w.sync()
}

// flush writes the records in memory to the file, without a sync.
func (w *WAL) flush() {
	t, n := &w.tail, int64(len(w.tail.buf))
	if int(n) == t.flushed {
		return
	}
	t.buf = append(t.buf, zeros[:roundUp(n, blockBytes)-n]...)
	w.do(func() error { return w.write(t.file, t.buf, t.offset) })
	t.reset(t.segment, t.synced, t.offset, t.buf[:n])
}

// sync makes all records in the tail durable.
func (w *WAL) sync() {
	w.flush()
	if w.tail.synced < w.tail.end() {
		w.do(w.tail.file.Datasync)
		w.tail.synced = w.tail.end()
		w.counts.Syncs++
	}
}

// write writes to a file and counts the bytes.
func (w *WAL) write(f File, p []byte, offset int64) error {
	_, err := f.WriteAt(p, offset)
	w.counts.WrittenBytes += uint64(len(p))
	return err
}

// do runs a disk operation. The first error is fatal and sticky: do stops the log and calls
// Deps.Fatal, and later calls return that error without running anything. Callers can therefore
// ignore the result and check w.failure at the end. There is no retry, because the contents of the
// disk are unknown after a failed sync.
func (w *WAL) do(change func() error) error {
	if w.failure != nil {
		return w.failure
	}
	if err := change(); err != nil {
		w.failure = fmt.Errorf("write log %q: %w", w.cfg.Dir, err)
		w.stop(w.failure)
		w.fatal(w.failure)
	}
	return w.failure
}

// doIfRoom is like do, except that a full disk is not fatal: it returns errs.Exhausted.
func (w *WAL) doIfRoom(change func() error) error {
	if w.failure != nil {
		return w.failure
	}
	err := change()
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("free disk space for another segment: %w: %w", err, errs.Exhausted)
	}
	return w.do(func() error { return err })
}
