// These tests check that the repairs made by Open are durable. They cover cases that crash_test.go
// misses, in which specific data is lost or exists only in the page cache.
//
// Disk.Clone simulates a killed process, whose unsynced writes remain visible. Disk.Crash simulates
// a power failure, which loses a random part of them.
//
// The helpers are in helpers_test.go. smallConfig uses 16 KiB segments, entry takes a position and a
// ballot, and the boolean argument of appendWait requests a sync.
package wal_test

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"mezzo/replog/wal"
	"mezzo/replog/wal/waltest"
)

// failOnce makes the next disk operation of type op fail with cause.
func failOnce(disk *waltest.Disk, op waltest.Op, cause error) {
	done := false
	disk.SetFault(func(_ int, o waltest.Op, _ string) error {
		if o != op || done {
			return nil
		}
		done = true
		return cause
	})
}

// TestReportedIsDurable checks that everything Open finds survives a later power failure, including
// a record that a failed sync left only in the page cache.
func TestReportedIsDurable(t *testing.T) {
	for seed := range uint64(20) {
		disk := newDisk()
		w, _, err := wal.Open(smallConfig(), wal.Deps{FS: disk, Fatal: func(error) {}})
		must(t, err)
		must(t, appendWait(w, true, entry(1, 1, payload(1, 1, 100))))
		// After the first append, the log fills the rest of the file with zeros and syncs them. This
		// empty append waits for that sync, which must not be the one that fails.
		must(t, appendWait(w, true))
		failOnce(disk, waltest.Datasync, syscall.EIO)
		if err := appendWait(w, true, entry(2, 1, payload(2, 1, 9000))); !errors.Is(err, syscall.EIO) {
			t.Fatalf("seed %d: got %v", seed, err)
		}
		killed := disk.Clone()
		w.Close()
		w, _ = open(t, killed, smallConfig())
		want := contents(t, w)
		crashed := killed.Crash(newRand(seed))
		must(t, w.Close())
		w, _ = open(t, crashed, smallConfig())
		if err := diffRecords(contents(t, w), want); err != nil || len(want) != 2 {
			t.Errorf("seed %d: %d positions were found, then %v", seed, len(want), err)
		}
		must(t, w.Close())
	}
}

// TestTornBlocks checks that when the start of a multi-block write is lost, Open clears the later
// blocks, so that their records cannot reappear after the next append.
func TestTornBlocks(t *testing.T) {
	disk := newDisk()
	w, _ := open(t, disk, smallConfig())
	must(t, appendWait(w, true, entry(1, 1, payload(1, 1, 100))))
	want := contents(t, w)
	r, err := wal.Verify(disk)
	must(t, err)
	name, end := r.Segments[0].File, r.Segments[0].End
	before := disk.Bytes(name)
	// Size entry 2, with its 40-byte header, so that entry 3 starts at 8192, a block boundary. A
	// later append that overwrites entry 2 then leaves entry 3 intact.
	group := []wal.Record{entry(2, 1, payload(2, 1, int(8192-end-40))), entry(3, 1, payload(3, 1, 5000))}
	must(t, appendWait(w, true, group...))
	after := disk.Bytes(name)
	for cut := end; cut < 8192; cut += 1000 {
		torn := disk.Clone()
		torn.SetBytes(name, slices.Concat(before[:cut], after[cut:])) // undo the write up to the offset cut
		// The log must hold entry 1 and a prefix of the group, and the rest must stay lost after an append.
		checkPrefix(t, torn, want, group, fmt.Sprintf("without the first %d bytes", cut-end))
	}
}

// TestZeroAheadFails covers the zeros with which the log fills a new file ahead of its records. A
// failure to sync them must be fatal, even with ENOSPC. That sync also covers unsynced records, and
// no later sync could prove that those are durable.
func TestZeroAheadFails(t *testing.T) {
	disk := newDisk()
	var fatal error
	w, _, err := wal.Open(smallConfig(), wal.Deps{FS: disk, Fatal: func(err error) { fatal = err }})
	must(t, err)
	// The first append below does not sync, so the sync that fails is that of the zeros written
	// after it. Its ballot is 0, because a new ballot would sync the durable mark.
	failOnce(disk, waltest.Datasync, syscall.ENOSPC)
	must(t, appendWait(w, false, entry(1, 0, nil)))
	if err := appendWait(w, true); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	w.Close()
	if !errors.Is(fatal, syscall.ENOSPC) {
		t.Errorf("Fatal got %v, want ENOSPC", fatal)
	}
}

// TestRollOrder checks that the old segment is synced before a new one is created. A new segment
// begins with a copy of the state records. If that copy survives a crash, the entries written before
// the state must survive too.
func TestRollOrder(t *testing.T) {
	rolled := 0
	for seed := range uint64(40) {
		disk := newDisk()
		w, _, err := wal.Open(smallConfig(), wal.Deps{FS: disk, Fatal: func(error) {}})
		must(t, err)
		must(t, appendWait(w, true, entry(1, 1, nil)))
		must(t, appendWait(w, false, entry(2, 1, payload(2, 1, 9000))))
		must(t, appendWait(w, false, wal.Record{Kind: wal.FirstState, Ballot: 1}))
		// Entry 3 does not fit into the 16 KiB segment. Stop the log just after it has renamed the new
		// segment's file, so that the crash may keep or lose that segment.
		failOnce(disk, waltest.SyncDir, syscall.EIO)
		if err := appendWait(w, true, entry(3, 1, payload(3, 1, 9000))); !errors.Is(err, syscall.EIO) {
			t.Fatalf("seed %d: got %v", seed, err)
		}
		crashed := disk.Crash(newRand(seed))
		w.Close()
		w, r := open(t, crashed, smallConfig())
		if len(r.State) > 0 && r.Last != 2 {
			t.Errorf("seed %d: the state survived, but the entry before it did not", seed)
		}
		if len(r.Segments) == 2 {
			rolled++
		}
		must(t, w.Close())
	}
	if rolled == 0 {
		t.Error("the second segment survived with none of the seeds")
	}
}
