package wal

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"mezzo/internal/errs"
)

const (
	segmentSuffix = ".seg"
	spareSuffix   = ".spare"
	newName       = "new" + spareSuffix // name of a new file until it is a segment
	reservedBytes = 1 << 10             // space at the end of a segment, for its seal and begin records only
)

// segment is one file of the log. The package documentation describes its layout, and how a full
// segment is sealed and an obsolete one is kept as a spare for reuse.
type segment struct {
	header
	SegmentReport       // as Open found it; only File and Live are up to date
	syncedEnd     int64 // offset up to which a record says that the segment is durable
	unwritten     int64 // bytes at the end of a new file that were never written
	file          File
	retired       atomic.Bool // its file may already be used for another segment
}

func segmentName(sequence uint64) string { return fmt.Sprintf("%016x%s", sequence, segmentSuffix) }

// slotFor returns the index entry of a record at an offset of the segment.
func (s *segment) slotFor(offset int64, r Record) slot {
	return slot{Meta{r.Position, r.Ballot, uint32(len(r.Payload)), r.Kind}, uint32(s.Sequence), uint32(offset / alignBytes)}
}

// read reads a record from the disk and verifies it.
func (s *segment) read(at slot) (Record, error) {
	offset := int64(at.block) * alignBytes
	buf := make([]byte, slotBytes(int(at.Length)))
	if _, err := s.file.ReadAt(buf, offset); err != nil {
		return Record{}, err
	}
	r, ok := parseRecord(buf, s.seed(), offset)
	if !ok || r.Position != at.Position || checksum(r.Payload) != r.sum {
		return Record{}, fmt.Errorf("record at offset %d of segment %q is damaged: %w", offset, s.File, errs.Corrupt)
	}
	return r.Record, nil
}

// scan parses data, the contents of the segment's file, calls visit for each record, and fills in
// the SegmentReport. It stops at the first offset without a valid record. That is normally the end
// of the log or a torn write. But if a later record shows that the offset was durable, the segment
// is corrupt and scan returns an error.
//
// An atomic batch is a kindAtomic record, whose Position is a count, followed by that many records.
// They are visited only once the last of them has been parsed.
//
// Preamble records are written and synced before the file becomes a segment, so their synced field
// is 0. In all other records it is at least Base. scan checks this so that it ignores the remains of
// a longer preamble from an earlier attempt to create this segment in the same file.
func (s *segment) scan(data []byte, visit func(offset int64, r record)) error {
	seed := s.seed()
	parse := func(at int64) (record, bool) {
		r, ok := parseRecord(data[at:], seed, at)
		return r, ok && (at < s.Base) == (r.synced < s.Base)
	}
	s.File, s.Size, s.End, s.syncedEnd = segmentName(s.Sequence), s.Bytes, headerBytes, headerBytes
	var pending []record // parsed but not visited yet, because their atomic batch is incomplete so far
	visitedEnd := s.End  // the offset of pending[0]
	for r, ok := parse(s.End); ok && !s.Sealed && checksum(r.Payload) == r.sum; r, ok = parse(s.End) {
		s.End += slotBytes(len(r.Payload))
		s.Sealed = r.Kind == kindSeal
		pending = append(pending, r)
		// An incomplete batch counts if a later record shows that it was durable. That happens only if a
		// release without atomic batches has recovered the log and then appended to it.
		incomplete := pending[0].Kind == kindAtomic && uint64(len(pending)) <= pending[0].Position
		if incomplete && r.synced <= visitedEnd {
			continue
		}
		for _, r := range pending {
			visit(visitedEnd, r)
			s.Records++
			s.syncedEnd = max(s.syncedEnd, r.synced) // stays below visitedEnd, so that WAL.repair syncs
			visitedEnd += slotBytes(len(r.Payload))
		}
		pending = pending[:0]
	}
	// Search the rest of the file for valid record headers. They show how far the torn write
	// extends, and up to which offset the segment was durable.
	durable := s.Base
	for at := s.End; at+recordHeaderBytes <= s.Size && !s.Sealed; at += alignBytes {
		if data[at+12] == 0 {
			continue // fast path: the kind byte is zero, as it is in unwritten space
		}
		if r, ok := parse(at); ok {
			durable = max(durable, r.synced)
			s.Torn = max(s.Torn, at+slotBytes(len(r.Payload))-s.End)
		}
	}
	if s.End < durable {
		return fmt.Errorf("record at offset %d is damaged though it was durable: %w", s.End, errs.Corrupt)
	}
	s.Torn += s.End - visitedEnd // an incomplete atomic batch is part of the torn write
	s.End = visitedEnd
	return nil
}

// reserve returns how many bytes a batch must leave free at the end of a segment of the given size.
// A batch of only state records may use more of the segment. So on a full disk entries are rejected
// first, while the caller can still save state and the log can still truncate.
func reserve(size int64, stateOnly bool) int64 {
	if stateOnly {
		return reservedBytes
	}
	return reservedBytes + min(64<<10, size/8)
}

// roll starts a new segment with room for need bytes of records. Recovery relies on this order:
//
//  1. everything in the old segment is durable,
//  2. the new segment is durable, with its preamble,
//  3. the old one is sealed,
//  4. records are written to the new one.
//
// Errors: errs.Exhausted if there is no room; then nothing has changed.
func (w *WAL) roll(need int64) error {
	s := &segment{header: w.tail.header}
	s.Sequence++
	s.File = segmentName(s.Sequence)
	preamble := w.preamble(s.seed())
	s.Base, s.Bytes = int64(len(preamble)), w.cfg.SegmentBytes
	// A batch that does not fit into a normal segment gets a larger one.
	if s.Base+need+reserve(s.Bytes, false) > s.Bytes {
		s.Bytes = roundUp(s.Base+need+reserve(maxSegment, false), blockBytes)
	}
	copy(preamble, s.encode())
	spare, err := w.acquire(s)
	if err != nil {
		return err
	}
	w.sync()
	err = w.doIfRoom(func() error {
		return w.write(s.file, append(preamble, zeros[:roundUp(s.Base, blockBytes)-s.Base]...), 0)
	})
	if err == nil {
		w.do(s.file.Datasync)
		err = w.doIfRoom(func() error { return w.fs.Rename(spare, s.File) })
	}
	// On a full disk, undo acquire.
	if errors.Is(err, errs.Exhausted) {
		w.do(s.file.Close)
		if spare == newName {
			w.do(func() error { return w.fs.Remove(spare) })
		} else {
			w.spares = append(w.spares, spare)
		}
		return err
	}
	w.do(w.fs.SyncDir)
	if len(w.segments) > 0 {
		w.writeInternal(kindSeal)
	}
	w.tail.buf = nil // the buffer may have become large
	w.tail.reset(s, s.Base, 0, preamble)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.segments = append(w.segments, s)
	return w.failure
}

// preamble returns the start of a new segment: room for the header, the begin, and the last state
// of each kind. With it, the segment does not need any older one. The order is always the same.
func (w *WAL) preamble(seed uint32) []byte {
	begin := record{Record: Record{Kind: kindBegin, Position: w.begin, Ballot: w.first}}
	b := begin.append(make([]byte, headerBytes), seed, headerBytes)
	for _, kind := range slices.Sorted(maps.Keys(w.state)) {
		r := w.state[kind]
		b = record{Record: r, sum: checksum(r.Payload)}.append(b, seed, int64(len(b)))
	}
	return b
}

// acquire opens a file for a new segment, a spare if there is one, and returns its current name.
func (w *WAL) acquire(s *segment) (spare string, err error) {
	if s.Bytes == w.cfg.SegmentBytes && len(w.spares) > 0 {
		spare, w.spares = w.spares[0], w.spares[1:]
		return spare, w.do(func() (err error) {
			s.file, err = w.fs.Open(spare, true)
			return err
		})
	}
	s.unwritten = s.Bytes
	w.counts.Created++
	return newName, w.doIfRoom(func() (err error) {
		s.file, err = w.fs.Create(newName, s.Bytes)
		return err
	})
}

// zeroAhead writes zeros where the next records of a new file will go. This speeds up later syncs,
// which then flush only data blocks and no file system metadata.
func (w *WAL) zeroAhead() {
	s, end := w.tail.segment, roundUp(w.tail.end(), blockBytes)
	at := max(s.Bytes-s.unwritten, end)
	n := min(s.Bytes-at, writeBytes)
	// Stop if the whole file has been written, or if the zeros are far enough ahead.
	if n == 0 || at >= end+writeBytes {
		return
	}
	s.unwritten = s.Bytes - at - n
	if w.doIfRoom(func() error { return w.write(s.file, zeros[:n], at) }) == nil {
		w.do(s.file.Datasync)
	}
}

// truncate discards the positions below the given one, and frees the oldest segments that have no
// live entries. A begin record in the last segment must first mark them as obsolete. If there is no
// room for that record, they are kept for now.
func (w *WAL) truncate(below uint64) {
	w.mu.Lock()
	w.dropBelow(below)
	freed := 0
	for freed < len(w.segments)-1 && w.segments[freed].Live == 0 {
		freed++
	}
	w.mu.Unlock()
	// The begin record must leave room for the seal.
	if freed > 0 && w.tail.fits(recordHeaderBytes, recordHeaderBytes) {
		w.first += uint64(freed)
		w.writeInternal(kindBegin)
		w.retire(freed)
	}
}

// retire turns the n oldest segments into spares, or deletes them. A durable begin record must
// already mark them as obsolete. The directory is synced after each one, so that a crash leaves no
// gap in the sequence, and a file is never reused under its old name.
func (w *WAL) retire(n int) {
	for ; n > 0 && w.failure == nil; n-- {
		w.mu.Lock()
		s := w.segments[0]
		w.segments = w.segments[1:]
		w.mu.Unlock()
		s.retired.Store(true)
		if s.Bytes == w.cfg.SegmentBytes && len(w.spares) < w.cfg.Spares {
			spare := s.File + spareSuffix
			w.do(func() error { return w.fs.Rename(s.File, spare) })
			w.spares = append(w.spares, spare)
			w.counts.Recycled++
		} else {
			w.do(func() error { return w.fs.Remove(s.File) })
		}
		w.do(w.fs.SyncDir)
		w.do(s.file.Close)
	}
}
