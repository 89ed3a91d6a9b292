package wal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"mezzo/api/errs"
)

// Meta describes an entry without its payload. The log keeps it in memory.
type Meta struct {
	Position, Ballot uint64
	Length           uint32 // length of the payload
	Kind             uint8
}

// slot is an index entry: it locates the record of a position. It is packed into 32 bytes, because
// there is one for each position.
type slot struct {
	Meta
	segment uint32 // the low 32 bits of the segment's sequence number; enough to tell the existing segments apart
	block   uint32 // offset in the segment, in units of alignBytes
}

// image is the in-memory view of a log directory: its segments, an index of the entries, and the
// state records. Open and Dump build it with load, and an open WAL keeps it up to date.
type image struct {
	segments []*segment // ordered by sequence, without gaps; records are appended to the last one
	// index has one slot for each position that has an entry, ordered by position. Entries come
	// nearly in order, so that inserting one rarely moves many others.
	index       []slot
	begin       uint64           // lowest position that is not truncated
	firstNeeded uint64           // sequence number of the oldest segment that is not obsolete
	state       map[uint8]Record // the newest state record of each kind
	durableMark durableMark      // records how far the log was durable
	ballot      uint64           // see Report.Ballot
	lost        bool             // see Report.Lost
}

// find returns the index of the slot for a position and true, or else the index at which to insert
// that slot and false.
func (m *image) find(position uint64) (int, bool) {
	if n := len(m.index); n == 0 || m.index[n-1].Position < position {
		return n, false
	}
	return slices.BinarySearchFunc(m.index, position, func(s slot, p uint64) int { return cmp.Compare(s.Position, p) })
}

// segmentOf returns the segment that contains the slot's record.
func (m *image) segmentOf(s slot) *segment {
	return m.segments[s.segment-uint32(m.segments[0].Sequence)]
}

// insert adds a slot, in place of an older one for the same position.
func (m *image) insert(s slot) {
	i, found := m.find(s.Position)
	if found {
		m.segmentOf(m.index[i]).Live--
		m.index[i] = s
	} else {
		m.index = slices.Insert(m.index, i, s)
	}
	m.segmentOf(s).Live++
}

// setState remembers a copy of a state record.
func (m *image) setState(r Record) {
	r.Payload = bytes.Clone(r.Payload)
	m.state[r.Kind] = r
}

// dropBelow advances m.begin to the given position and removes the slots below it.
func (m *image) dropBelow(position uint64) {
	m.begin = max(m.begin, position)
	n, _ := m.find(m.begin)
	for _, s := range m.index[:n] {
		m.segmentOf(s).Live--
	}
	m.index = m.index[n:]
}

func (m *image) close() error {
	var all []error
	for _, s := range m.segments {
		s.retired.Store(true)
		all = append(all, s.file.Close())
	}
	if m.durableMark.file != nil {
		all = append(all, m.durableMark.file.Close())
	}
	return errors.Join(all...)
}

// load reads all segments of a directory and changes nothing in it. It calls visit for each record,
// and returns the sizes of all files. The caller must close the image, also after an error.
func (m *image) load(dir FS, writable bool, visit func(Item)) (files map[string]int64, err error) {
	if files, err = dir.List(); err != nil {
		return nil, err
	}
	m.state = map[uint8]Record{}
	if _, ok := files[durableMarkName]; ok {
		if err := m.durableMark.load(dir, writable); err != nil {
			return nil, err
		}
	}
	var data []byte
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if !strings.HasSuffix(name, segmentSuffix) {
			continue
		}
		file, err := dir.Open(name, writable)
		if err == nil {
			m.segments = append(m.segments, &segment{file: file})
			size := min(files[name], maxSegment) // parseHeader refuses a larger file
			data = slices.Grow(data[:0], int(size))[:size]
			err = m.read(name, data, visit)
		}
		if err != nil {
			return nil, fmt.Errorf("read segment %q: %w", name, err)
		}
	}
	m.dropBelow(m.begin) // truncated entries may still have been on the disk
	n := len(m.segments)
	// Check that no segment is missing at either end. A segment is sealed once its successor exists,
	// so i, the first unsealed segment, is normally the last one.
	switch i := slices.IndexFunc(m.segments, func(s *segment) bool { return !s.Sealed }); {
	case n == 0:
	case m.segments[0].Sequence > m.firstNeeded:
		err = missingSegmentError(m.firstNeeded)
	case i < 0: // the last segment is sealed, so another one must have followed
		err = missingSegmentError(m.segments[n-1].Sequence + 1)
	// Any other missing seal means corruption, with one exception: a crash after the last segment
	// was created and before its predecessor was sealed. In that case nothing was appended to the
	// last segment (End equals Base).
	case i < n-2, i == n-2 && m.segments[n-1].End > m.segments[n-1].Base:
		err = fmt.Errorf("segment %q ends without a seal at offset %d: %w",
			m.segments[i].File, m.segments[i].End, errs.Corrupt)
	}
	return files, cmp.Or(err, m.checkEnd())
}

// read parses the last of m.segments and adds its records to the image. data is a scratch buffer
// with the size of the file.
func (m *image) read(name string, data []byte, visit func(Item)) (err error) {
	n := len(m.segments)
	s := m.segments[n-1]
	if _, err := io.ReadFull(io.NewSectionReader(s.file, 0, int64(len(data))), data); err != nil {
		return err
	}
	if s.header, err = parseHeader(data); err != nil {
		return err
	}
	prev := m.segments[max(0, n-2)] // s itself if it is the first
	switch headerName := segmentName(s.Sequence); {
	case headerName != name:
		return fmt.Errorf("header says it is %q: %w", headerName, errs.Corrupt)
	case prev != s && s.Sequence != prev.Sequence+1:
		return missingSegmentError(prev.Sequence + 1)
	case s.Ensemble != prev.Ensemble || s.Member != prev.Member || s.Salt != prev.Salt:
		return fmt.Errorf("it belongs to member %v of ensemble %v, salt %x, the one before to %v of %v, salt %x: %w",
			s.Member, s.Ensemble, s.Salt, prev.Member, prev.Ensemble, prev.Salt, errs.Corrupt)
	}
	return s.scan(data, func(offset int64, r record) {
		switch {
		case isEntry(r.Kind):
			m.insert(s.slotFor(offset, r.Record))
			m.ballot = max(m.ballot, r.Ballot)
		case isState(r.Kind):
			m.setState(r.Record)
			m.ballot = max(m.ballot, r.Ballot)
		case r.Kind == kindBegin: // records a truncation; its Ballot field holds a segment's sequence number
			m.begin, m.firstNeeded = max(m.begin, r.Position), max(m.firstNeeded, r.Ballot)
		}
		visit(Item{name, offset, internalNames[r.Kind], r.Record})
	})
}

func missingSegmentError(sequence uint64) error {
	return fmt.Errorf("segment %q is missing: %w", segmentName(sequence), errs.Corrupt)
}

// Report describes the content of a directory.
type Report struct {
	Ensemble, Member ID               // the replica that the directory belongs to
	Begin            uint64           // lowest position that is not truncated
	First, Last      uint64           // lowest and highest position that has an entry; both 0 if there is none
	Positions        int              // how many positions have an entry
	State            map[uint8]Record // the last state of each kind
	Segments         []SegmentReport
	// Lost is set if records that were durable may be missing from the end of the log. It stays set,
	// also after further appends and restarts, until WAL.ClearLost.
	Lost bool
	// Ballot is the highest ballot of all entries and state records, including lost and truncated ones.
	Ballot uint64
}

// SegmentReport describes the content of one file.
type SegmentReport struct {
	File    string
	Records int   // all records, including overwritten and internal ones
	Live    int   // positions whose current entry is in this file
	End     int64 // offset after the last record
	Torn    int64 // bytes of a torn write after End; Open removes them
	Size    int64 // bytes of the file
	Sealed  bool  // another segment follows
}

// Item is a record on the disk, which may have been replaced by a later one.
type Item struct {
	File   string
	Offset int64
	Name   string // "begin", "seal" or "atomic" for the log's own records
	Record
}

func (m *image) report() *Report {
	r := &Report{Begin: m.begin, Positions: len(m.index), State: maps.Clone(m.state), Lost: m.lost, Ballot: m.ballot}
	if n := len(m.index); n > 0 {
		r.First, r.Last = m.index[0].Position, m.index[n-1].Position
	}
	for _, s := range m.segments {
		r.Ensemble, r.Member = s.Ensemble, s.Member
		r.Segments = append(r.Segments, s.SegmentReport)
	}
	return r
}

// Verify checks all records in a directory and changes nothing. No process should write to it
// meanwhile, because a segment that is being recycled looks corrupt.
//
// Errors: errs.Corrupt names file and offset; errs.NotFound if there is no log.
func Verify(dir FS) (*Report, error) { return Dump(dir, func(Item) {}) }

// Dump is like Verify, but calls visit for each record in the order in which they were written. The
// payload is only valid until visit returns.
func Dump(dir FS, visit func(Item)) (*Report, error) {
	var m image
	_, err := m.load(dir, false, visit)
	if err == nil && len(m.segments) == 0 {
		err = errNoLog
	}
	if err = errors.Join(err, m.close()); err != nil {
		return nil, err
	}
	return m.report(), nil
}
