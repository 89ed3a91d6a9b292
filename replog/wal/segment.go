package wal

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"mezzo/api/errs"
)

const (
	segmentSuffix = ".seg"
	spareSuffix   = ".spare"
	newName       = "new" + spareSuffix // name of a new file until it is a segment
	reservedBytes = 1 << 10             // space at the end of a segment, for its seal and begin records only
)

// segment is one file of the log. It contains a header, a preamble, the appended records and, once
// another segment follows, a seal record. The preamble ends at offset Base and repeats what must
// outlive older segments: the state records, and a begin record, which says how far the log is
// truncated. The file of an obsolete segment may be kept for reuse, as a spare.
type segment struct {
	header
	SegmentReport       // what Open found; later, only File and Live (the number of current entries) are valid
	syncedEnd     int64 // the segment's records prove that it is durable up to this offset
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
func (s *segment) read(entry slot) (Record, error) {
	offset := int64(entry.block) * alignBytes
	buf := make([]byte, slotBytes(int(entry.Length)))
	if _, err := s.file.ReadAt(buf, offset); err != nil {
		return Record{}, err
	}
	r, ok := parseRecord(buf, s.seed(), offset)
	if !ok || r.Position != entry.Position || checksum(r.Payload) != r.sum {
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
// A record's synced field is the offset up to which the segment was durable when the record was
// written: 0 in the preamble, and at least Base after it. scan treats a record that breaks this rule
// as invalid. Such a record is left over from an earlier attempt to create this segment in the same
// file, with a longer preamble.
func (s *segment) scan(data []byte, visit func(offset int64, r record)) error {
	seed := s.seed()
	parse := func(offset int64) (record, bool) {
		r, ok := parseRecord(data[offset:], seed, offset)
		return r, ok && (offset < s.Base) == (r.synced < s.Base)
	}
	s.File, s.Size, s.End, s.syncedEnd = segmentName(s.Sequence), s.Bytes, headerBytes, headerBytes
	var pending []record // parsed but not visited yet, because their atomic batch is incomplete so far
	visitedEnd := s.End  // the offset of pending[0]
	for r, ok := parse(s.End); ok && !s.Sealed && checksum(r.Payload) == r.sum; r, ok = parse(s.End) {
		s.End += slotBytes(len(r.Payload))
		s.Sealed = r.Kind == kindSeal
		pending = append(pending, r)
		if pending[0].Kind == kindAtomic && uint64(len(pending)) <= pending[0].Position {
			continue // hold back an incomplete batch
		}
		for _, r := range pending {
			visit(visitedEnd, r)
			s.Records++
			s.syncedEnd = max(s.syncedEnd, r.synced) // never covers r itself, so WAL.repair always syncs the last record
			visitedEnd += slotBytes(len(r.Payload))
		}
		pending = pending[:0]
	}
	// Search the rest of the file for valid record headers. They show how far the torn write
	// extends, and up to which offset the segment was durable.
	durableEnd := s.Base
	for offset := s.End; offset+recordHeaderBytes <= s.Size && !s.Sealed; offset += alignBytes {
		if data[offset+12] == 0 {
			continue // fast path: the kind byte is zero, as it is in unwritten space
		}
		if r, ok := parse(offset); ok {
			durableEnd = max(durableEnd, r.synced)
			s.Torn = max(s.Torn, offset+slotBytes(len(r.Payload))-s.End)
		}
	}
	if s.End < durableEnd {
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

// roll starts a new segment with room for a batch of the given size. Recovery relies on this order:
//
//  1. everything in the old segment is durable,
//  2. the new segment is durable, with its preamble,
//  3. the old one is sealed,
//  4. records are written to the new one.
//
// Errors: errs.Exhausted if there is no room; then nothing has changed.
func (w *WAL) roll(batchBytes int64) error {
	s := &segment{header: w.tail.header}
	s.Sequence++
	s.File = segmentName(s.Sequence)
	preamble := w.preamble(s.seed())
	s.Base, s.Bytes = int64(len(preamble)), w.cfg.SegmentBytes
	// A batch that does not fit into a normal segment gets a larger one.
	if s.Base+batchBytes+reserve(s.Bytes, false) > s.Bytes {
		s.Bytes = roundUp(s.Base+batchBytes+reserve(maxSegment, false), blockBytes)
	}
	copy(preamble, s.encode())
	spare, err := w.acquire(s)
	if err != nil {
		return err
	}
	w.sync() // step 1
	// Step 2. w.do stores the first error in w.failure and skips all later operations. So does
	// w.doIfRoom, except that it only returns the error if the disk is full.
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
		w.writeInternal(kindSeal) // step 3: the tail is still the old segment
	}
	w.tail.buf = nil // the buffer may have become large
	w.tail.reset(s, s.Base, 0, preamble)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.segments = append(w.segments, s)
	return w.failure
}

// preamble returns the start of a new segment: room for the header, a begin record, and the last
// state record of each kind. With it, the segment does not need any older one.
// The records are always in the same order.
func (w *WAL) preamble(seed uint32) []byte {
	begin := record{Record: Record{Kind: kindBegin, Position: w.begin, Ballot: w.firstNeeded}}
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
	start := max(s.Bytes-s.unwritten, end)
	n := min(s.Bytes-start, writeBytes)
	// Stop if the whole file has been written, or if the zeros are far enough ahead.
	if n == 0 || start >= end+writeBytes {
		return
	}
	s.unwritten = s.Bytes - start - n
	if w.doIfRoom(func() error { return w.write(s.file, zeros[:n], start) }) == nil {
		w.do(s.file.Datasync)
	}
}

// truncate discards the positions below newBegin, and frees the oldest segments that have no live
// entries. It must first mark those segments as obsolete by appending a begin record. If the last
// segment has no room for that record, nothing is freed for now.
func (w *WAL) truncate(newBegin uint64) {
	w.mu.Lock()
	w.dropBelow(newBegin)
	freed := 0
	for freed < len(w.segments)-1 && w.segments[freed].Live == 0 {
		freed++
	}
	w.mu.Unlock()
	// The begin record must leave room for the seal.
	if freed > 0 && w.tail.fits(recordHeaderBytes, recordHeaderBytes) {
		w.firstNeeded += uint64(freed)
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
