package wal

// The segments alone can't show that their end is missing: a log whose last records were zeroed looks
// like a shorter log. So a second file, the durable mark, records how far the log was durable. It is
// written after the segment's sync and before the caller gets the result, but usually not synced.
// It may therefore be behind the log after a power failure, and is ahead only if the disk lost data.
//
// The file has two copies. Writes go to one of them until the file is synced, and then to the other,
// so that a torn write never hits the only durable one.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

const (
	durableMarkName = "witness"
	copyBytes       = 512 // room for each of the two copies
)

// mark is one copy in the durable mark file, in the order of the format.
type mark struct {
	Sum      uint32 // checksum of the fields below
	Serial   uint64 // grows with each write; the valid copy with the higher one counts. 0: there is none
	Salt     uint64 // as in the segments' headers
	Sequence uint64 // the last segment
	End      int64  // offset up to which that segment was durable
	Ballot   uint64 // see Report.Ballot
	Lost     bool   // see Report.Lost
}

func (m mark) encode() []byte {
	b, _ := binary.Append(nil, le, m) // can't fail: the size is fixed
	le.PutUint32(b, checksum(b[4:]))
	return b
}

// durableMark is the file that records how far the log was durable.
type durableMark struct {
	mark           // the newest copy
	file     File  // nil while there is none: in a new log, or if it was deleted
	offset   int64 // offset of the copy that the next write replaces
	unsynced bool  // the newest copy may not be durable
}

// load opens the file and reads its newest valid copy, if it has one.
func (t *durableMark) load(dir FS, writable bool) error {
	file, err := dir.Open(durableMarkName, writable)
	if err != nil {
		return err
	}
	t.file = file
	data := make([]byte, 2*copyBytes)
	if _, err := file.ReadAt(data, 0); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %q: %w", durableMarkName, err)
	}
	for _, offset := range []int64{0, copyBytes} {
		var m mark
		n, _ := binary.Decode(data[offset:], le, &m) // can't fail: data is long enough
		if m.Sum == checksum(data[offset:][4:n]) && m.Serial > t.Serial {
			t.mark = m
			t.offset = copyBytes - offset
		}
	}
	return nil
}

// checkEnd compares the end of the log with the durable mark, and sets m.lost if durable records may be
// missing. It fails if a whole segment is missing.
func (m *image) checkEnd() error {
	t := &m.durableMark
	if len(m.segments) == 0 {
		if t.file != nil { // the durable mark is created after the first segment
			return missingSegmentError(max(1, t.Sequence))
		}
		return nil
	}
	last := m.segments[len(m.segments)-1]
	switch {
	case t.file == nil: // nothing shows that an unreadable record was never acknowledged
		m.lost = last.Torn > 0
	case t.Serial == 0 || t.Salt != last.Salt: // the durable mark is damaged, or that of another log
		m.lost = true
	case t.Sequence > last.Sequence:
		return missingSegmentError(last.Sequence + 1)
	default:
		m.lost = t.Lost || t.Sequence == last.Sequence && t.End > last.End
		m.ballot = max(m.ballot, t.Ballot)
	}
	return nil
}

// resetDurableMark durably records what Open found, and creates the file if there is none. It must run
// before the repair of the last segment, which erases the signs of a loss.
func (w *WAL) resetDurableMark() {
	t, last := &w.durableMark, w.segments[len(w.segments)-1]
	if t.file != nil {
		w.do(t.file.Datasync) // the previous process may not have synced the copy that stays
		if w.lost {
			w.writeMark(w.markAt(last, last.Base))
			w.syncDurableMark()
		}
		return
	}
	// The file gets its name once it is valid. Open removes what a crash leaves, like an unusable spare.
	const name = durableMarkName + spareSuffix
	t.mark = w.markAt(last, last.Base)
	t.Serial = 1
	one := slices.Concat(t.encode(), zeros[:copyBytes])[:copyBytes]
	w.do(func() (err error) {
		t.file, err = w.fs.Create(name, 2*copyBytes)
		return err
	})
	w.do(func() error { return w.write(t.file, slices.Concat(one, one), 0) })
	w.do(func() error { return t.file.Datasync() })
	w.do(func() error { return w.fs.Rename(name, durableMarkName) })
	w.do(w.fs.SyncDir)
}

// markAt returns the newest copy, changed to show that s is durable up to the offset end.
func (w *WAL) markAt(s *segment, end int64) mark {
	m := w.durableMark.mark
	return mark{Sum: m.Sum, Serial: m.Serial, Salt: s.Salt, Sequence: s.Sequence, End: end, Ballot: w.ballot, Lost: w.lost}
}

// updateDurableMark records how far the log is durable. It syncs only if sync is set or there is a new
// ballot, which takes an election.
func (w *WAL) updateDurableMark(sync bool) {
	m := w.markAt(w.tail.segment, w.tail.synced)
	sync = sync || m.Ballot > w.durableMark.Ballot
	if m != w.durableMark.mark {
		w.writeMark(m)
	}
	if sync && w.durableMark.unsynced {
		w.syncDurableMark()
	}
}

// writeMark makes m the newest copy, without a sync.
func (w *WAL) writeMark(m mark) {
	t := &w.durableMark
	t.mark = m
	t.Serial++
	t.unsynced = true
	w.do(func() error { return w.write(t.file, t.encode(), t.offset) })
}

// syncDurableMark makes the newest copy durable, and directs further writes to the other one.
func (w *WAL) syncDurableMark() {
	t := &w.durableMark
	w.do(func() error { return t.file.Datasync() })
	t.offset = copyBytes - t.offset
	w.writeMark(t.mark) // so that damage to one copy of an idle log loses nothing
	t.unsynced = false
}
