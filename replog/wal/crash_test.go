// These tests check that acknowledged records survive power failures, torn writes and I/O errors,
// and that corruption is detected. They use the simulated disk of package waltest.
//
// Disk.Clone simulates a killed process, whose unsynced writes remain visible. Disk.Crash simulates
// a power failure, which loses a random part of them.
//
// The helpers are in helpers_test.go. smallConfig uses 16 KiB segments. entry(position, ballot, data)
// builds a record, payload(position, ballot, size) its data, and the boolean argument of appendWait
// requests a sync.
//
// A record is an entry or, if its Kind is at least wal.FirstState, a state record. The last state
// record of each kind survives truncation, because every segment repeats it in its preamble. A spare
// is the file of an obsolete segment, kept for reuse.
package wal_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
	"mezzo/replog/wal"
	"mezzo/replog/wal/waltest"
)

// TestTornAnywhere tears the last write at every byte, and checks that Open recovers a prefix of its
// records. It runs on a new log and on a log that has recycled a segment.
func TestTornAnywhere(t *testing.T) {
	testenv.NotShort(t, "tears a write at every byte")
	for _, reused := range []bool{false, true} {
		t.Run(fmt.Sprintf("reused=%v", reused), func(t *testing.T) {
			disk := newDisk()
			w, _ := open(t, disk, smallConfig())
			from := uint64(1)
			if reused { // append and truncate until the last segment is a reused file
				for ; w.Stats().Recycled < 2 || w.Stats().Segments > 1; from++ {
					must(t, appendWait(w, true, entry(from, 1, payload(from, 1, 50))))
					must(t, truncate(w, from))
				}
			}
			for p := from; p < from+3; p++ {
				must(t, appendWait(w, true, entry(p, 1, payload(p, 1, 50))))
			}
			want := contents(t, w)
			r, err := wal.Verify(disk)
			must(t, err)
			last := r.Segments[len(r.Segments)-1]

			// Copy the file before and after one more write. Splicing the two copies simulates a torn
			// write.
			before := disk.Bytes(last.File)
			group := []wal.Record{entry(from+3, 2, payload(from+3, 2, 30)), entry(from+1, 2, payload(from+1, 2, 61)), entry(from+4, 2, nil)}
			must(t, appendWait(w, true, group...))
			after := disk.Bytes(last.File)
			r, err = wal.Verify(disk)
			must(t, err)
			end := r.Segments[len(r.Segments)-1].End
			for cut := last.End; cut <= end; cut++ {
				// Only the bytes before cut reached the disk.
				torn := disk.Clone()
				torn.SetBytes(last.File, slices.Concat(after[:cut], before[cut:]))
				checkPrefix(t, torn, want, group, fmt.Sprintf("%d of %d bytes", cut-last.End, end-last.End))
				// The disk wrote the later sectors first.
				torn = disk.Clone()
				torn.SetBytes(last.File, slices.Concat(before[:cut], after[cut:]))
				checkPrefix(t, torn, want, group, fmt.Sprintf("without the first %d bytes", cut-last.End))
			}
		})
	}
}

// checkPrefix checks that the log contains the base records plus a prefix of the group, whose write
// was torn. It then appends a record and reopens the log, to check that the rest of the group does
// not reappear.
func checkPrefix(t *testing.T, disk *waltest.Disk, base map[uint64]wal.Record, group []wal.Record, what string) {
	t.Helper()
	var mismatch error
	for n := 0; n <= len(group); n++ {
		want := maps.Clone(base)
		for _, r := range group[:n] {
			want[r.Position] = r
		}
		trial := disk.Clone()
		w, _, err := wal.Open(smallConfig(), wal.Deps{FS: trial, Fatal: func(err error) { t.Error(err) }})
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		mismatch = diffRecords(contents(t, w), want)
		if mismatch != nil {
			must(t, w.Close())
			continue
		}
		// Use the size of the group's first record, so that a leftover second record would follow
		// directly.
		next := entry(1000, 3, payload(1000, 3, len(group[0].Payload)))
		must(t, appendWait(w, true, next))
		want[1000] = next
		killed := trial.Clone()
		must(t, w.Close())
		for _, d := range []*waltest.Disk{trial, killed} {
			w, r := open(t, d, smallConfig())
			if err := diffRecords(contents(t, w), want); err != nil || tornBytes(r) != 0 {
				t.Fatalf("%s: after an append: %v, torn %v", what, err, tornBytes(r))
			}
			must(t, w.Close())
		}
		return
	}
	t.Fatalf("%s: the log matches no prefix of the group: %v", what, mismatch)
}

// TestTornReported checks that Verify and Open report the offset and size of a torn write, and that
// Open removes it.
func TestTornReported(t *testing.T) {
	disk := newDisk()
	w, _ := open(t, disk, smallConfig())
	must(t, appendWait(w, true, entry(1, 1, []byte("kept"))))
	before, err := wal.Verify(disk)
	must(t, err)
	must(t, appendWait(w, true, entry(2, 1, payload(2, 1, 100))))
	name, end := before.Segments[0].File, before.Segments[0].End
	disk = disk.Clone()
	// Keep the first 60 bytes of the second record, and zero the rest of the 16 KiB segment.
	disk.SetBytes(name, slices.Concat(disk.Bytes(name)[:end+60], make([]byte, 16<<10-end-60)))
	const want = 144 // 40 bytes of header and 100 of payload, padded to a multiple of 8
	if r, err := wal.Verify(disk); err != nil || r.Segments[0].End != end || tornBytes(r) != want {
		t.Errorf("verify: got %+v, %v, want %d bytes torn at %d", r, err, want, end)
	}
	w, r := open(t, disk, smallConfig())
	if r.Segments[0].End != end || tornBytes(r) != want {
		t.Errorf("open: got %+v, want %d bytes torn at %d", r, want, end)
	}
	must(t, w.Close())
	if r, err := wal.Verify(disk); err != nil || tornBytes(r) != 0 || r.Last != 1 {
		t.Errorf("afterwards: got %+v, %v", r, err)
	}
}

// sampleLog builds a log with several segments, state, an overwritten entry, a truncation and a
// reused file. It returns the disk, the entries and the open log.
func sampleLog(t testing.TB) (*waltest.Disk, map[uint64]wal.Record, *wal.WAL) {
	disk := newDisk()
	w, _ := open(t, disk, smallConfig())
	for p := uint64(1); p < 40; p++ {
		must(t, appendWait(w, true, entry(p, 1, payload(p, 1, 1500)), wal.Record{Kind: wal.FirstState, Position: p}))
		if p == 25 {
			must(t, truncate(w, 12))
		}
	}
	must(t, appendWait(w, true, entry(33, 2, payload(33, 2, 10))))
	return disk, contents(t, w), w
}

// TestBitFlips checks that a flipped bit in a closed log is either detected or harmless. It flips one
// bit in every header byte, and in a sample of the payload bytes and unused bytes.
func TestBitFlips(t *testing.T) {
	testenv.NotShort(t, "damages every part of a log")
	disk, want, w := sampleLog(t)
	must(t, w.Close())
	clean, err := wal.Verify(disk)
	must(t, err)
	refused, harmless := 0, 0
	for _, s := range clean.Segments {
		inHeader := map[int64]bool{}
		_, err := wal.Dump(disk, func(i wal.Item) {
			if i.File == s.File {
				// The record's 40-byte header and the 4 bytes after it.
				for at := i.Offset; at < i.Offset+44; at++ {
					inHeader[at] = true
				}
			}
		})
		must(t, err)
		for at := range s.Size {
			// Outside the 128-byte segment header and the record headers, test only every 61st byte.
			if at >= 128 && !inHeader[at] && at%61 != 0 {
				continue
			}
			disk.FlipBit(s.File, at*8+at%8)
			r, err := wal.Verify(disk)
			switch {
			case errors.Is(err, errs.Corrupt) || errors.Is(err, errs.Unsupported):
				refused++
			case err != nil:
				t.Fatalf("%s, byte %d: %v", s.File, at, err)
			// The last state record that sampleLog writes has Position 39.
			case r.Positions != len(want) || len(r.State) != 1 || r.State[wal.FirstState].Position != 39 || r.Begin != clean.Begin:
				t.Fatalf("%s, byte %d: silently got %+v", s.File, at, r)
			default:
				harmless++
				clone := disk.Clone()
				w, _ := open(t, clone, smallConfig())
				if err := diffRecords(contents(t, w), want); err != nil {
					t.Fatalf("%s, byte %d: %v", s.File, at, err)
				}
				must(t, w.Close())
			}
			disk.FlipBit(s.File, at*8+at%8)
		}
	}
	t.Logf("%d refused, %d harmless", refused, harmless)
	if refused == 0 || harmless == 0 {
		t.Error("want both detected and harmless bit flips")
	}
}

// TestCorruptionErrors checks that the errors of Read and Open name the file and offset of a corrupt
// record.
func TestCorruptionErrors(t *testing.T) {
	disk, _, w := sampleLog(t)
	var victim wal.Item
	_, err := wal.Dump(disk, func(i wal.Item) {
		if i.Position == 30 && i.Kind == 1 { // the entry, not the state record with the same Position
			victim = i
		}
	})
	must(t, err)
	// Byte 100 of the record is in its payload.
	disk.FlipBit(victim.File, (victim.Offset+100)*8)
	want := []string{victim.File, fmt.Sprintf("offset %d", victim.Offset)}
	if _, err := w.Read(30); !errors.Is(err, errs.Corrupt) || !containsAll(err, want) {
		t.Errorf("read: got %v, want %q in it", err, want)
	}
	must(t, w.Close())
	if _, _, err := wal.Open(smallConfig(), wal.Deps{FS: disk, Fatal: func(error) {}}); !errors.Is(err, errs.Corrupt) ||
		!containsAll(err, want) {
		t.Errorf("open: got %v, want %q in it", err, want)
	}
}

func containsAll(err error, words []string) bool {
	for _, word := range words {
		if !bytes.Contains([]byte(err.Error()), []byte(word)) {
			return false
		}
	}
	return true
}

// TestMissingSegment checks that Verify detects a segment that is missing, is cut short, or was replaced by
// a file from another log.
func TestMissingSegment(t *testing.T) {
	disk, _, w := sampleLog(t)
	must(t, w.Close())
	r, err := wal.Verify(disk)
	must(t, err)
	if len(r.Segments) < 3 {
		t.Fatalf("%d segments, want at least 3", len(r.Segments))
	}
	for _, s := range r.Segments {
		d := disk.Clone()
		must(t, d.Remove(s.File))
		if _, err := wal.Verify(d); !errors.Is(err, errs.Corrupt) || !containsAll(err, []string{s.File, "missing"}) {
			t.Errorf("%s: got %v", s.File, err)
		}
		d = disk.Clone()
		d.SetBytes(s.File, d.Bytes(s.File)[:8<<10])
		if _, err := wal.Verify(d); !errors.Is(err, errs.Corrupt) {
			t.Errorf("%s, cut: got %v", s.File, err)
		}
	}
	foreign, _, w := sampleLog(t) // the same records, but another random salt in the checksums
	must(t, w.Close())
	first := r.Segments[0].File
	disk.SetBytes(first, foreign.Bytes(first))
	if _, err := wal.Verify(disk); !errors.Is(err, errs.Corrupt) || !containsAll(err, []string{"salt"}) {
		t.Errorf("segment of another log: got %v", err)
	}
}

// runWorkload appends, overwrites and truncates for 60 rounds, or until an operation fails. It
// returns the acknowledged records, all records attempted at each position, and the position of the
// last attempted truncation.
func runWorkload(w *wal.WAL, from uint64) (acked map[uint64]wal.Record, tried map[uint64][]wal.Record, begin uint64, err error) {
	acked, tried = map[uint64]wal.Record{}, map[uint64][]wal.Record{}
	for p := from; p < from+60; p++ {
		// Append position p, and overwrite the position up to three before it, using p as the ballot.
		batch := []wal.Record{entry(p, 1, payload(p, 1, 1000)), entry(p-min(p-from, 3), p, payload(p, p, 20))}
		for _, r := range batch {
			tried[r.Position] = append(tried[r.Position], r)
		}
		if err := appendWait(w, true, batch...); err != nil {
			return acked, tried, begin, err
		}
		for _, r := range batch {
			acked[r.Position] = r
		}
		if p%20 == 0 {
			begin = p - 10
			if err := truncate(w, begin); err != nil {
				return acked, tried, begin, err
			}
		}
	}
	return acked, tried, begin, nil
}

// checkRecovered returns an error if got, the entries of a reopened log, lacks an acknowledged
// record or contains one that was never written. The other arguments are the results of runWorkload.
func checkRecovered(got, acked map[uint64]wal.Record, tried map[uint64][]wal.Record, begin uint64) error {
	for p, r := range acked {
		if g, ok := got[p]; p >= begin && !ok {
			return fmt.Errorf("position %d was acknowledged and is lost", p)
		} else if ok && g.Ballot < r.Ballot {
			return fmt.Errorf("position %d went back from ballot %d to %d", p, r.Ballot, g.Ballot)
		}
	}
	for p, g := range got {
		if !slices.ContainsFunc(tried[p], func(r wal.Record) bool { return equalRecords(r, g) }) {
			return fmt.Errorf("position %d has a record that was never written", p)
		}
	}
	return nil
}

// TestFailEverywhere makes the k-th disk operation fail, for every k. It checks that the failure
// stops the log at once and permanently, unless it is reported as a full disk, and that acknowledged
// records survive both a kill and a power failure.
func TestFailEverywhere(t *testing.T) {
	rng := newRand(7)
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		fatals, exhausted, k := 0, 0, 0
		for done := false; !done; k++ {
			disk := newDisk()
			disk.SetFault(func(n int, _ waltest.Op, _ string) error {
				if n == k+1 {
					return cause
				}
				return nil
			})
			var fatal []error
			w, _, err := wal.Open(smallConfig(), wal.Deps{FS: disk, Fatal: func(err error) { fatal = append(fatal, err) }})
			acked := map[uint64]wal.Record{}
			tried := map[uint64][]wal.Record{}
			begin := uint64(0)
			if err == nil {
				acked, tried, begin, err = runWorkload(w, 1)
				// Stop once the whole workload finishes before the operation that would fail.
				done = err == nil && disk.Ops() < k+1
				var laterErr error
				if err != nil && !errors.Is(err, errs.Exhausted) {
					laterErr = appendWait(w, true, entry(9999, 1, nil))
					if _, err := w.Read(1); !errors.Is(err, cause) {
						t.Fatalf("operation %d: read afterwards: %v", k, err)
					}
				}
				closeErr := w.Close()
				switch {
				case len(fatal) > 1:
					t.Fatalf("operation %d: Fatal was called %d times", k, len(fatal))
				case len(fatal) == 1 && (!errors.Is(fatal[0], cause) || !errors.Is(closeErr, cause)):
					t.Fatalf("operation %d: Fatal got %v, Close returned %v", k, fatal[0], closeErr)
				case errors.Is(err, errs.Exhausted) && len(fatal) == 0:
					exhausted++
					if !errors.Is(err, syscall.ENOSPC) {
						t.Fatalf("operation %d: %v", k, err)
					}
				case err != nil && (len(fatal) == 0 || laterErr == nil):
					t.Fatalf("operation %d: after %v, Fatal was not called or a later append succeeded", k, err)
				}
				fatals += len(fatal)
			} else if !errors.Is(err, cause) {
				t.Fatalf("operation %d: open: %v", k, err)
			}
			disk.SetFault(nil)

			// Reopen the log after a kill and after two different power failures. Then append to it, at
			// the unused position 5000, and cut the power again.
			for i, d := range []*waltest.Disk{disk.Clone(), disk.Crash(rng), disk.Crash(rng)} {
				w, r, err := wal.Open(smallConfig(), wal.Deps{FS: d, Fatal: func(err error) { t.Error(err) }})
				if err != nil || r.Lost {
					t.Fatalf("%v at operation %d, disk %d: %+v, %v", cause, k, i, r, err)
				}
				if err := checkRecovered(contents(t, w), acked, tried, begin); err != nil {
					t.Fatalf("%v at operation %d, disk %d: %v", cause, k, i, err)
				}
				must(t, appendWait(w, true, entry(5000, 1, nil)))
				acked[5000], tried[5000] = entry(5000, 1, nil), []wal.Record{entry(5000, 1, nil)}
				// Data that the killed process had not synced must be durable by now.
				crashed := d.Crash(rng)
				must(t, w.Close())
				w, _, err = wal.Open(smallConfig(), wal.Deps{FS: crashed, Fatal: func(err error) { t.Error(err) }})
				if err != nil {
					t.Fatalf("%v at operation %d, disk %d, then a crash: %v", cause, k, i, err)
				}
				if err := checkRecovered(contents(t, w), acked, tried, begin); err != nil {
					t.Fatalf("%v at operation %d, disk %d, then a crash: %v", cause, k, i, err)
				}
				must(t, w.Close())
				delete(acked, 5000)
			}
		}
		t.Logf("%v: %d operations, %d were fatal, %d reported a full disk", cause, k, fatals, exhausted)
		// Both causes must be fatal for some operations. Only ENOSPC is also reported as a full disk.
		wantExhausted := errors.Is(cause, syscall.ENOSPC)
		if fatals == 0 || (exhausted > 0) != wantExhausted {
			t.Errorf("%v: %d fatal, %d exhausted", cause, fatals, exhausted)
		}
	}
}

// TestFailInRecovery makes the Open after a crash fail at the k-th disk operation, for every k, and
// checks that the next Open still finds all acknowledged records.
func TestFailInRecovery(t *testing.T) {
	rng := newRand(11)
	for round := range 20 {
		disk := newDisk()
		w, _ := open(t, disk, smallConfig())
		acked, tried, begin, err := runWorkload(w, 1)
		must(t, err)
		// Write one more record without a sync, so that the crash can leave a torn write to repair.
		last := entry(70, 1, payload(70, 1, 5000))
		must(t, w.Append([]wal.Record{last}, false, func(error) {}))
		must(t, appendWait(w, false)) // an empty append waits until the record is written
		tried[70] = []wal.Record{last}
		crashed := disk.Crash(rng)
		must(t, w.Close())
		for k := 1; ; k++ {
			d := crashed.Clone()
			d.SetFault(func(n int, _ waltest.Op, _ string) error {
				if n >= k {
					return syscall.EIO
				}
				return nil
			})
			w, _, err := wal.Open(smallConfig(), wal.Deps{FS: d, Fatal: func(error) {}})
			if err == nil {
				w.Close()
				break
			}
			if !errors.Is(err, syscall.EIO) {
				t.Fatalf("round %d, operation %d: %v", round, k, err)
			}
			d.SetFault(nil)
			w, _ = open(t, d.Crash(rng), smallConfig())
			if err := checkRecovered(contents(t, w), acked, tried, begin); err != nil {
				t.Fatalf("round %d, operation %d: %v", round, k, err)
			}
			must(t, w.Close())
		}
	}
}

// TestFullDisk checks that a log on a full disk rejects entries before it rejects state records, stays
// readable, and accepts entries again after a truncation.
func TestFullDisk(t *testing.T) {
	disk := newDisk()
	w, _ := open(t, disk, smallConfig())
	// Allow five segments, and fill them with entries.
	disk.SetCapacity(5 * 16 << 10)
	var p uint64
	var err error
	for err == nil {
		p++
		err = appendWait(w, true, entry(p, 1, payload(p, 1, 500)))
	}
	if !errors.Is(err, errs.Exhausted) || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("full: got %v", err)
	}
	last := p - 1

	// State records still fit, until the 2 KiB reserved for them are used up too (40 bytes each).
	states := uint64(0)
	for ; err == nil || states == 0; states++ {
		if err = appendWait(w, true, wal.Record{Kind: wal.FirstState, Ballot: states + 1}); err != nil && states == 0 {
			t.Fatalf("state: got %v", err)
		}
	}
	if !errors.Is(err, errs.Exhausted) || states < 30 {
		t.Errorf("%d state records, then %v; want at least 30, then errs.Exhausted", states, err)
	}

	// All entries are readable, also after a power failure.
	if got := contents(t, w); len(got) != int(last) {
		t.Errorf("%d positions of %d", len(got), last)
	}
	crashed := disk.Crash(newRand(1))
	crashed.SetCapacity(5 * 16 << 10)
	if again, r := open(t, crashed, smallConfig()); r.Positions != int(last) {
		t.Errorf("reopened: %d positions of %d", r.Positions, last)
	} else {
		must(t, again.Close())
	}

	// With regular truncation, twice as many entries pass through the same disk.
	must(t, truncate(w, last-1))
	for p := last + 1; p < 3*last; p++ {
		must(t, appendWait(w, true, entry(p, 1, payload(p, 1, 500))))
		must(t, truncate(w, p-1))
	}
	if got := w.Stats().DiskBytes; got > 2*16<<10 {
		t.Errorf("disk has %d bytes", got)
	}
}

// TestFullDiskKeepsSpare checks that a spare file remains a spare if ENOSPC prevents turning it into a
// segment. It must be neither leaked nor used twice.
func TestFullDiskKeepsSpare(t *testing.T) {
	for _, op := range []waltest.Op{waltest.Write, waltest.Rename} {
		t.Run(string(op), func(t *testing.T) {
			disk := newDisk()
			w, _ := open(t, disk, smallConfig())
			p := uint64(1)
			for ; w.Stats().Recycled < 2; p++ { // the default Config.Spares
				must(t, appendWait(w, true, entry(p, 1, payload(p, 1, 5000))))
				must(t, truncate(w, p))
			}
			created, used := w.Stats().Created, disk.Used()

			// Each time the log has opened a spare, fail the next operation of type op.
			refused, opened := 0, false
			disk.SetFault(func(_ int, o waltest.Op, name string) error {
				if o == waltest.Open && strings.HasSuffix(name, ".spare") {
					opened = true
				} else if o == op && opened {
					opened = false
					return syscall.ENOSPC
				}
				return nil
			})
			for range 20 {
				err := appendWait(w, true, entry(p, 1, payload(p, 1, 5000)))
				if err != nil && !errors.Is(err, errs.Exhausted) {
					t.Fatal(err)
				} else if err != nil {
					refused++
				} else {
					p++
				}
			}
			if refused == 0 {
				t.Fatal("nothing was refused")
			}
			disk.SetFault(nil)
			want := contents(t, w)
			// Without the fault, the log must get by with the files that it already has.
			for range 10 {
				want[p] = entry(p, 1, payload(p, 1, 5000))
				must(t, appendWait(w, true, want[p]))
				if err := diffRecords(contents(t, w), want); err != nil {
					t.Fatal(err)
				}
				for at := range want {
					if at < p {
						delete(want, at)
					}
				}
				must(t, truncate(w, p))
				p++
			}
			if got := w.Stats().Created; got != created || disk.Used() != used {
				t.Errorf("%d files created and %d bytes used, %d and %d before", got, disk.Used(), created, used)
			}
			must(t, w.Close())
			w, _ = open(t, disk, smallConfig())
			if err := diffRecords(contents(t, w), want); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestStalePreamble checks that a stale preamble is ignored. A failed attempt to create a segment
// leaves state records with valid checksums in a spare file. The old state must not reappear when
// the file is reused for that segment, even if the new records end exactly where a stale one begins.
func TestStalePreamble(t *testing.T) {
	disk := newDisk()
	cfg := smallConfig()
	w, _, err := wal.Open(cfg, wal.Deps{FS: disk, Fatal: func(error) {}})
	must(t, err)
	state := func(kind uint8, ballot uint64, size int) wal.Record {
		return wal.Record{Kind: kind, Ballot: ballot, Payload: make([]byte, size)}
	}
	const filler, promise = wal.FirstState, wal.FirstState + 1
	// Put the promise at offset 4096, a block boundary, in the second segment's preamble. A segment
	// header has 128 bytes, and the begin record and the filler's header have 40 each.
	must(t, appendWait(w, true, state(filler, 1, 4096-128-40-40), state(promise, 1, 0)))
	must(t, appendWait(w, true, entry(1, 1, make([]byte, 6000))))
	// The next entry needs a second segment. Its preamble is written, but renaming the file fails.
	disk.SetFault(func(_ int, op waltest.Op, name string) error {
		if op == waltest.Rename && strings.HasSuffix(name, ".spare") {
			return syscall.EIO
		}
		return nil
	})
	if err := appendWait(w, true, entry(2, 1, make([]byte, 6000))); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	killed := disk.Clone()
	w.Close()

	// After a restart, shrink the state. The second attempt reuses the file with a shorter preamble.
	w, _ = open(t, killed, cfg)
	must(t, appendWait(w, true, state(filler, 2, 0), state(promise, 2, 0)))
	// The new preamble (a begin record and both states) ends at 128+3*40. This entry ends at 4096,
	// where the stale promise begins.
	must(t, appendWait(w, true, entry(2, 2, make([]byte, 4096-128-4*40))))
	if s := w.Stats(); s.Segments != 2 {
		t.Fatalf("%d segments, want 2", s.Segments)
	}
	again := killed.Clone()
	must(t, w.Close())
	w, r := open(t, again, cfg)
	if got := r.State[promise].Ballot; got != 2 || tornBytes(r) != 0 {
		t.Errorf("promise is %d, torn %v, want 2 and none", got, tornBytes(r))
	}
	must(t, w.Close())
}

// TestModel checks the log against a map, under random appends, overwrites, truncations, kills,
// power failures and restarts.
func TestModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		rng := newRand(rapid.Uint64().Draw(rt, "seed"))
		cfg := smallConfig()
		cfg.Spares = rapid.IntRange(-1, 3).Draw(rt, "spares")
		disk := newDisk()
		var w *wal.WAL
		open := func() *wal.Report {
			var r *wal.Report
			var err error
			w, r, err = wal.Open(cfg, wal.Deps{FS: disk, Fatal: func(err error) { rt.Errorf("fatal: %v", err) }})
			if err != nil {
				rt.Fatal(err)
			}
			return r
		}
		open()
		// A model is a snapshot of the log's contents. possible lists the snapshots that a crash may
		// leave: the last durable one, and one more for each record appended since.
		type model struct {
			entries map[uint64]wal.Record
			state   map[uint8]wal.Record
		}
		current := model{map[uint64]wal.Record{}, map[uint8]wal.Record{}}
		possible := []model{current}
		var begin, ballot uint64
		sizes := rapid.SampledFrom([]int{0, 1, 7, 8, 100, 3000, 20_000})
		// check fails unless the reopened log matches a possible snapshot, which becomes current.
		check := func(r *wal.Report) {
			got := map[uint64]wal.Record{}
			for r, err := range w.Records(0, 1<<63) {
				if err != nil {
					rt.Fatal(err)
				}
				got[r.Position] = r
			}
			if r.Lost {
				rt.Fatal("a crash counts as a loss of durable records")
			}
			if r.Begin > begin {
				rt.Fatalf("begin is %d, want at most %d", r.Begin, begin)
			}
			for p := range got { // truncated entries may reappear
				if p < begin {
					delete(got, p)
				}
			}
			var mismatch error
			for i := len(possible) - 1; i >= 0; i-- {
				want := maps.Clone(possible[i].entries)
				maps.DeleteFunc(want, func(p uint64, _ wal.Record) bool { return p < begin })
				mismatch = diffRecords(got, want)
				if mismatch == nil && maps.EqualFunc(r.State, possible[i].state, equalRecords) {
					current = possible[i]
					possible = []model{current}
					return
				}
			}
			rt.Fatalf("the log matches none of %d possible states: %v", len(possible), mismatch)
		}
		rt.Repeat(map[string]func(*rapid.T){
			"append": func(rt *rapid.T) {
				var batch []wal.Record
				next := model{maps.Clone(current.entries), maps.Clone(current.state)}
				ballot++
				for range rapid.IntRange(1, 4).Draw(rt, "records") {
					p := begin + rapid.Uint64Range(0, 60).Draw(rt, "position")
					r := entry(p, ballot, payload(p, ballot, sizes.Draw(rt, "bytes")))
					if rapid.IntRange(0, 4).Draw(rt, "state") == 0 {
						r.Kind, r.Payload = wal.FirstState+uint8(p%3), r.Payload[:min(len(r.Payload), 3000)]
						next.state[r.Kind] = r
					} else {
						next.entries[p] = r
					}
					batch = append(batch, r)
				}
				sync := rapid.Bool().Draw(rt, "sync")
				// A torn batch may keep its first records, unless it contains a state record.
				atomic := slices.ContainsFunc(batch, func(r wal.Record) bool { return r.Kind >= wal.FirstState })
				for i := 0; i < len(batch) && !atomic; i++ {
					part := model{maps.Clone(current.entries), maps.Clone(current.state)}
					for _, r := range batch[:i] {
						part.entries[r.Position] = r
					}
					possible = append(possible, part)
				}
				if err := appendWait(w, sync, batch...); err != nil {
					rt.Fatal(err)
				}
				current = next
				possible = append(possible, current)
				if sync {
					possible = []model{current}
				}
			},
			"truncate": func(rt *rapid.T) {
				begin += rapid.Uint64Range(0, 50).Draw(rt, "by")
				if err := truncate(w, begin); err != nil {
					rt.Fatal(err)
				}
			},
			"close": func(rt *rapid.T) {
				if err := w.Close(); err != nil {
					rt.Fatal(err)
				}
				possible = []model{current}
				check(open())
			},
			"kill": func(rt *rapid.T) {
				killed := disk.Clone()
				w.Close()
				disk, possible = killed, []model{current}
				check(open())
			},
			"crash": func(rt *rapid.T) {
				crashed := disk.Crash(rng)
				w.Close()
				disk = crashed
				check(open())
			},
			// rapid runs the action with the empty name after every other action.
			"": func(rt *rapid.T) {
				for range 3 {
					p := begin + rapid.Uint64Range(0, 60).Draw(rt, "read")
					r, err := w.Read(p)
					want, ok := current.entries[p]
					matchesModel := errors.Is(err, errs.NotFound)
					if ok {
						matchesModel = err == nil && equalRecords(r, want)
					}
					if !matchesModel {
						rt.Fatalf("Read(%d) differs from the model: error %v, should exist: %v", p, err, ok)
					}
				}
			},
		})
		w.Close()
	})
}

// TestTornBatchStaysRemoved checks that Open durably erases an incomplete atomic batch. If its records
// reappeared after a second power failure, they could complete another torn batch at the same offset.
func TestTornBatchStaysRemoved(t *testing.T) {
	disk := newDisk()
	w, _ := open(t, disk, smallConfig())
	must(t, appendWait(w, true, wal.Record{Kind: wal.FirstState}, entry(1, 1, payload(1, 1, 64))))
	r, err := wal.Verify(disk)
	must(t, err)
	disk = disk.Clone()
	lastBit := r.Segments[0].End*8 - 1
	disk.FlipBit(r.Segments[0].File, lastBit) // as if the entry had not been written in full
	_, r = open(t, disk, smallConfig())
	if len(r.State) > 0 || tornBytes(r) == 0 {
		t.Fatalf("got %+v, want the whole batch to count as torn", r)
	}
	for seed := range uint64(20) {
		if r, err := wal.Verify(disk.Crash(newRand(seed))); err != nil || tornBytes(r) > 0 {
			t.Fatalf("after a second power failure: got %+v, %v, want no torn write", r, err)
		}
	}
}
