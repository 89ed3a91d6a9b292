// These tests cover normal operation, without crashes. Most use a simulated disk, and some use the
// real file system.
//
// A record is either an entry, which is found by its position, or state, of which the log keeps the
// last record of each kind. FirstState and LastState are the lowest and the highest kind of state.
//
// The helpers are in helpers_test.go. smallConfig uses 16 KiB segments, entry() takes a position and a
// ballot, and the boolean argument of appendWait requests a sync.
package wal_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"mezzo/api/errs"
	"mezzo/replog/wal"
	"mezzo/replog/wal/waltest"
)

// TestReopen checks that entries, overwrites, holes and state survive Close and Open, on both the
// simulated and the real disk.
func TestReopen(t *testing.T) {
	for name, disk := range map[string]func(t *testing.T) wal.FS{
		"memory": func(*testing.T) wal.FS { return newDisk() },
		"real":   func(t *testing.T) wal.FS { return wal.OS(filepath.Join(t.TempDir(), "new", "log")) },
	} {
		t.Run(name, func(t *testing.T) {
			d := disk(t)
			w, r := open(t, d, smallConfig())
			if r.Positions != 0 || r.Ensemble != ensemble || r.Member != member {
				t.Errorf("new: got %+v", r)
			}
			want := map[uint64]wal.Record{}
			// Write positions 0 to 198 with holes at 3, 10, 17 and so on. Entry i has 3*i bytes, and
			// comes with a state record. Every other append is synced.
			for i := range uint64(200) {
				if i%7 == 3 {
					continue
				}
				want[i] = entry(i, 1, payload(i, 1, int(i*3)))
				must(t, appendWait(w, i%2 == 0, want[i], wal.Record{Kind: wal.FirstState, Position: i, Payload: []byte("commit")}))
			}
			// Overwrite an entry, and add a distant position and a second kind of state.
			want[20] = wal.Record{Kind: 9, Position: 20, Ballot: 7, Payload: []byte("later")}
			want[1<<40] = entry(1<<40, 7, nil)
			must(t, appendWait(w, true, want[20], want[1<<40], wal.Record{Kind: wal.LastState, Ballot: 7, Payload: []byte("promise")}))
			if err := diffRecords(contents(t, w), want); err != nil {
				t.Error("before: ", err)
			}
			must(t, w.Close())
			w, r = open(t, d, smallConfig())
			if err := diffRecords(contents(t, w), want); err != nil {
				t.Error("after: ", err)
			}
			if tornBytes(r) != 0 || r.Positions != len(want) || r.First != 0 || r.Last != 1<<40 || len(r.Segments) < 3 {
				t.Errorf("report: got %+v", r)
			}
			if got := r.State[wal.LastState]; len(r.State) != 2 || got.Ballot != 7 || string(got.Payload) != "promise" ||
				r.State[wal.FirstState].Position != 198 {
				t.Errorf("state: got %v", r.State)
			}
			if m, ok := w.Next(21); !ok || m.Position != 21 || m.Ballot != 1 || m.Length != 3*21 {
				t.Errorf("next: got %v, %v", m, ok)
			}
			if _, err := w.Read(3); !errors.Is(err, errs.NotFound) {
				t.Errorf("hole: got %v", err)
			}
		})
	}
}

// TestOpenRefuses checks Open's errors for an invalid configuration, and for a directory that is
// locked, missing, unwritable or has another owner. The owner is a pair of ensemble ID and member
// ID. The error for a mismatch must name both the stored and the configured ID.
func TestOpenRefuses(t *testing.T) {
	disk := newDisk()
	w, _ := open(t, disk, smallConfig())
	other := wal.ID{9}
	deps := wal.Deps{FS: disk, Fatal: func(error) {}}
	// wantError opens a log with smallConfig as modified by cfg. The error must wrap class and
	// contain all words.
	wantError := func(name string, d wal.Deps, class error, cfg func(*wal.Config), words ...string) {
		t.Helper()
		c := smallConfig()
		cfg(&c)
		_, _, err := wal.Open(c, d)
		if !errors.Is(err, class) {
			t.Errorf("%s: got %v, want class %v", name, err, class)
			return
		}
		for _, word := range words {
			if !strings.Contains(err.Error(), word) {
				t.Errorf("%s: got %v, want %q in it", name, err, word)
			}
		}
	}
	wantError("locked", deps, errs.Conflict, func(*wal.Config) {})
	must(t, w.Close())
	wantError("ensemble", deps, errs.Conflict, func(c *wal.Config) { c.Ensemble = other }, "ensemble", other.String(), ensemble.String())
	wantError("member", deps, errs.Conflict, func(c *wal.Config) { c.Member = other }, "member", other.String(), member.String())
	wantError("size", deps, errs.Invalid, func(c *wal.Config) { c.SegmentBytes = 20_000 }, "20000")
	wantError("no Deps.Fatal", wal.Deps{FS: disk}, errs.Invalid, func(*wal.Config) {})
	empty := wal.Deps{FS: newDisk(), Fatal: func(error) {}}
	wantError("must exist", empty, errs.NotFound, func(c *wal.Config) { c.MustExist = true })
	wantError("no ensemble", empty, errs.Invalid, func(c *wal.Config) { c.Ensemble = wal.ID{} })

	missing := filepath.Join(t.TempDir(), "none")
	wantError("no directory", wal.Deps{FS: wal.OS(missing), Fatal: func(error) {}}, errs.NotFound, func(c *wal.Config) { c.MustExist = true })
	if _, err := os.Stat(missing); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no directory: Open created it: %v", err)
	}
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o600))
	wantError("a file", wal.Deps{FS: wal.OS(filepath.Join(file, "log")), Fatal: func(error) {}}, syscall.ENOTDIR, func(*wal.Config) {}, file)

	readOnly := newDisk()
	readOnly.SetFault(func(_ int, op waltest.Op, _ string) error {
		if op == waltest.Create {
			return syscall.EROFS
		}
		return nil
	})
	wantError("read-only", wal.Deps{FS: readOnly, Fatal: func(error) {}}, syscall.EROFS, func(*wal.Config) {}, "read-only file system")

	// With zero IDs, Open accepts any owner and reports it.
	_, r, err := wal.Open(wal.Config{MustExist: true, SegmentBytes: 16 << 10}, deps)
	if err != nil || r.Ensemble != ensemble || r.Member != member {
		t.Errorf("any owner: got %+v, %v", r, err)
	}
}

// TestAppendRefuses checks that Append rejects invalid kinds and oversized records and batches, and
// that a closed log rejects appends and reads.
func TestAppendRefuses(t *testing.T) {
	w, _ := open(t, newDisk(), smallConfig())
	big := make([]byte, wal.MaxPayload+1)
	for name, r := range map[string]wal.Record{
		"no kind": {}, "internal kind": {Kind: 0xfd},
		"large entry": {Kind: 1, Payload: big}, "large state": {Kind: wal.FirstState, Payload: big[:wal.MaxState+1]},
	} {
		if err := appendWait(w, true, r); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	// Four payloads of MaxPayload equal MaxBatch, so their headers exceed it.
	many := slices.Repeat([]wal.Record{entry(1, 1, big[1:])}, 4)
	if err := appendWait(w, true, many...); !errors.Is(err, errs.Invalid) {
		t.Errorf("large batch: got %v", err)
	}
	must(t, w.Close())
	if err := appendWait(w, true, entry(1, 1, nil)); !errors.Is(err, errs.Unavailable) {
		t.Errorf("closed: got %v", err)
	}
	if _, err := w.Read(1); !errors.Is(err, errs.Unavailable) {
		t.Errorf("read of a closed log: got %v", err)
	}
}

// TestLargePayloads checks that payloads larger than a segment, or than the write buffer, are stored intact,
// and that truncation frees their oversized segments.
func TestLargePayloads(t *testing.T) {
	disk := wal.OS(t.TempDir())
	w, _ := open(t, disk, smallConfig())
	want := map[uint64]wal.Record{}
	for i, size := range []int{100, 17 << 10, 1 << 20, 3<<20 + 5, 100, wal.MaxPayload, 100} {
		p := uint64(i + 1)
		want[p] = entry(p, 1, payload(p, 1, size))
		must(t, appendWait(w, true, want[p]))
	}
	if err := diffRecords(contents(t, w), want); err != nil {
		t.Error(err)
	}
	must(t, w.Close())
	w, _ = open(t, disk, smallConfig())
	if err := diffRecords(contents(t, w), want); err != nil {
		t.Error("after: ", err)
	}
	// Keep only the last, small entry.
	must(t, truncate(w, 7))
	if s := w.Stats(); s.DiskBytes > 64<<10 || s.Positions != 1 {
		t.Errorf("after truncation: got %+v", s)
	}
}

// TestTruncate checks that truncation frees whole segments, oldest first, keeps up to two as spares for reuse,
// and preserves the state and all later entries.
func TestTruncate(t *testing.T) {
	disk := newDisk()
	w, _ := open(t, disk, smallConfig())
	must(t, appendWait(w, true, wal.Record{Kind: wal.FirstState, Ballot: 42, Payload: []byte("promise")}))
	fill := func(from, to uint64) {
		for p := from; p < to; p++ {
			must(t, appendWait(w, p%10 == 0, entry(p, 1, payload(p, 1, 1000))))
		}
	}
	// 100 entries of 1000 bytes need at least 7 segments of 16 KiB.
	fill(1, 101)
	before := w.Stats()
	if before.Segments < 7 || before.Created < 7 {
		t.Fatalf("before: got %+v", before)
	}
	must(t, truncate(w, 1)) // drops the positions below 1, of which there are none
	if got := w.Stats(); got.Segments != before.Segments {
		t.Errorf("after an empty truncation: got %+v", got)
	}
	// Keep the five positions from 96 to 100. Recycled counts the freed segments that became spares.
	must(t, truncate(w, 96))
	after := w.Stats()
	if after.Segments > 2 || after.Recycled == 0 || after.Recycled > 2 || after.Begin != 96 || after.Positions != 5 {
		t.Errorf("after: got %+v", after)
	}
	if used := disk.Used(); used > 5*16<<10 {
		t.Errorf("disk has %d bytes", used)
	}
	if _, err := w.Read(95); !errors.Is(err, errs.NotFound) || !strings.Contains(err.Error(), "begins at 96") {
		t.Errorf("read of a truncated position: got %v", err)
	}
	must(t, appendWait(w, true, entry(50, 9, nil))) // already truncated, so it is ignored
	// Steady state: spares are reused instead of creating files.
	for p := uint64(101); p < 400; p += 10 {
		fill(p, p+10)
		must(t, truncate(w, p))
	}
	if got := w.Stats(); got.Created < after.Created || got.Created > after.Created+1 {
		t.Errorf("steady: %d files were created, %d before", got.Created, after.Created)
	}
	must(t, w.Close())
	w, r := open(t, disk, smallConfig())
	if r.Begin == 0 || r.First < 96 || r.Last != 400 || r.State[wal.FirstState].Ballot != 42 {
		t.Errorf("reopened: got %+v", r)
	}
	must(t, truncate(w, 1000)) // beyond the last entry
	must(t, appendWait(w, true, entry(1000, 2, nil)))
	if got := slices.Collect(maps.Keys(contents(t, w))); !slices.Equal(got, []uint64{1000}) {
		t.Errorf("beyond: got %v", got)
	}
}

// TestReadWhileTruncated checks that a Read that races with truncation returns either the right
// record or errs.NotFound, and never data from a reused file.
func TestReadWhileTruncated(t *testing.T) {
	w, _ := open(t, newDisk(), smallConfig())
	var last atomic.Uint64
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for p := last.Load(); p < 500; p = last.Load() {
				// Read the last 20 positions, while the writer keeps only the last 10.
				for position := p - min(p, 20); position <= p; position++ {
					r, err := w.Read(position)
					if err == nil && !bytes.Equal(r.Payload, payload(position, 1, 700)) {
						t.Errorf("position %d has the wrong payload", position)
					} else if err != nil && !errors.Is(err, errs.NotFound) {
						t.Errorf("position %d: %v", position, err)
					}
				}
			}
		})
	}
	for p := uint64(1); p <= 500; p++ {
		must(t, appendWait(w, true, entry(p, 1, payload(p, 1, 700))))
		must(t, truncate(w, p-min(p, 10)))
		last.Store(p)
	}
	readers.Wait()
}

// TestConcurrent checks that concurrent appenders share syncs (group commit), and that each
// appender's callbacks run in the order of its appends.
func TestConcurrent(t *testing.T) {
	const appenders, perAppender = 64, 50
	disk := wal.OS(t.TempDir())
	cfg := smallConfig()
	cfg.QueueBytes = 20_000 // small enough that some appends block
	w, _ := open(t, disk, cfg)
	var wg sync.WaitGroup
	var completed atomic.Int64
	for a := range uint64(appenders) {
		wg.Go(func() {
			next := uint64(0) // used only by the callbacks, in the writer goroutine
			for i := range uint64(perAppender) {
				p := a*perAppender + i
				err := w.Append([]wal.Record{entry(p, a, payload(p, a, 100))}, true, func(err error) {
					if err != nil || next != i {
						t.Errorf("appender %d: append %d completed instead of %d: %v", a, i, next, err)
					}
					next++
					completed.Add(1)
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	must(t, appendWait(w, true)) // an empty append waits for all earlier ones
	if completed.Load() != appenders*perAppender {
		t.Errorf("%d appends completed", completed.Load())
	}
	if s := w.Stats(); s.Syncs > appenders*perAppender/2 {
		t.Errorf("%d syncs for %d appends", s.Syncs, s.Records)
	}
	must(t, w.Close())
	w, r := open(t, disk, cfg)
	if r.Positions != appenders*perAppender {
		t.Errorf("%d positions", r.Positions)
	}
	for p, rec := range contents(t, w) {
		if !bytes.Equal(rec.Payload, payload(p, p/perAppender, 100)) {
			t.Errorf("position %d differs", p)
		}
	}
}

// TestDump checks that Dump lists records in file order, and that Verify works while a writer holds
// the lock.
func TestDump(t *testing.T) {
	disk := newDisk()
	w, _ := open(t, disk, smallConfig())
	must(t, appendWait(w, true, entry(1, 1, []byte("a"))))
	must(t, appendWait(w, true, entry(1, 2, []byte("b"))))
	if r, err := wal.Verify(disk); err != nil || r.Positions != 1 {
		t.Errorf("live: got %+v, %v", r, err)
	}
	must(t, w.Close())
	var got []string
	r, err := wal.Dump(disk, func(i wal.Item) {
		got = append(got, fmt.Sprintf("%s %d %s %d@%d %s", i.File, i.Offset, i.Name, i.Position, i.Ballot, i.Payload))
	})
	want := []string{
		// Records follow the 128-byte segment header. Each has a 40-byte header and is padded to a
		// multiple of 8. The log writes a begin record when it creates a segment, and on Close.
		// Its "0@1" means that nothing is truncated, and that segment 1 is the oldest one needed.
		"0000000000000001.seg 128 begin 0@1 ",
		"0000000000000001.seg 168  1@1 a",
		"0000000000000001.seg 216  1@2 b",
		"0000000000000001.seg 264 begin 0@1 ",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
	if len(r.Segments) != 1 || r.Segments[0].Live != 1 || r.Segments[0].Records != 4 || r.Segments[0].End != 304 {
		t.Errorf("report: got %+v", r)
	}
	if _, err := wal.Verify(newDisk()); !errors.Is(err, errs.NotFound) {
		t.Errorf("empty: got %v", err)
	}
	if _, err := wal.Verify(wal.OS(filepath.Join(t.TempDir(), "none"))); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing: got %v", err)
	}
}
