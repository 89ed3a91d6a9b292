package wal_test

import (
	"errors"
	"syscall"
	"testing"

	"mezzo/api/errs"
	"mezzo/replog/wal"
	"mezzo/replog/wal/waltest"
)

const firstSegment = "0000000000000001.seg"

// threeAppends returns an open log with three acknowledged entries, of ballots 1, 2 and 2, and the
// offset after each of them.
func threeAppends(t *testing.T) (disk *waltest.Disk, w *wal.WAL, ends []int64) {
	disk = newDisk()
	w, _ = open(t, disk, smallConfig())
	for p := uint64(1); p <= 3; p++ {
		must(t, appendWait(w, true, entry(p, min(p, 2), payload(p, 1, 64))))
		ends = append(ends, verify(t, disk).Segments[0].End)
	}
	return disk, w, ends
}

func verify(t *testing.T, disk *waltest.Disk) *wal.Report {
	t.Helper()
	r, err := wal.Verify(disk)
	must(t, err)
	return r
}

// zeroFrom overwrites a file with zeros from an offset on.
func zeroFrom(disk *waltest.Disk, name string, offset int64) *waltest.Disk {
	data := disk.Bytes(name)
	clear(data[offset:])
	disk.SetBytes(name, data)
	return disk
}

// TestLostTail damages acknowledged records from every offset on, including the records' boundaries.
func TestLostTail(t *testing.T) {
	disk, w, ends := threeAppends(t)
	wantLost := func(what string, at int64, d *waltest.Disk) {
		t.Helper()
		if r := verify(t, d); !r.Lost || r.Ballot != 2 {
			t.Fatalf("%s at %d: lost %v, ballot %d; want true and 2", what, at, r.Lost, r.Ballot)
		}
	}
	for at := ends[0]; at < ends[2]; at++ {
		wantLost("kill and zeros", at, zeroFrom(disk.Clone(), firstSegment, at))
	}
	for at := ends[1]; at < ends[2]; at++ {
		d := disk.Clone()
		d.FlipBit(firstSegment, 8*at)
		wantLost("kill and flipped bit", at, d)
	}
	// A new ballot is in the synced mark at once, other records after SyncDurableMark.
	for seed := range uint64(50) {
		wantLost("power failure and zeros", ends[0], zeroFrom(disk.Crash(newRand(seed)), firstSegment, ends[0]))
	}
	must(t, w.SyncDurableMark())
	must(t, appendWait(w, false))
	for seed := range uint64(50) {
		wantLost("power failure and zeros", ends[1], zeroFrom(disk.Crash(newRand(seed)), firstSegment, ends[1]))
	}
}

// TestLossIsRemembered cuts the power at each step of the Open that finds a loss, and after further appends.
func TestLossIsRemembered(t *testing.T) {
	for _, hasMark := range []bool{true, false} {
		disk, w, ends := threeAppends(t)
		must(t, w.SyncDurableMark())
		must(t, appendWait(w, false))
		disk = zeroFrom(disk.Clone(), firstSegment, ends[2]-8)
		if !hasMark {
			must(t, disk.Remove("witness"))
			must(t, disk.SyncDir())
		}
		for k, opened := 1, false; !opened; k++ {
			d := disk.Clone()
			d.SetFault(func(n int, _ waltest.Op, _ string) error {
				if n >= k {
					return syscall.EIO
				}
				return nil
			})
			if w, _, err := wal.Open(smallConfig(), wal.Deps{FS: d, Fatal: func(error) {}}); err == nil {
				opened = true
				w.Close()
			}
			for seed := range uint64(10) {
				if !verify(t, d.Crash(newRand(seed))).Lost {
					t.Fatalf("durable mark %v: a crash at operation %d hid the loss", hasMark, k)
				}
			}
		}
		w, _ = open(t, disk, smallConfig())
		_, _, _, err := runWorkload(w, 3)
		must(t, err)
		if !verify(t, disk.Crash(newRand(1))).Lost {
			t.Error("later appends hid the loss")
		}
		must(t, w.ClearLost())
		must(t, appendWait(w, false))
		if verify(t, disk.Crash(newRand(1))).Lost {
			t.Error("the loss is still reported after ClearLost")
		}
	}
}

func TestDamagedDurableMark(t *testing.T) {
	disk, _, _ := threeAppends(t)
	if !verify(t, zeroFrom(disk.Clone(), "witness", 0)).Lost {
		t.Error("a log with an unreadable durable mark counts as complete")
	}
	d := disk.Clone()
	must(t, d.Remove("witness"))
	if _, r := open(t, d, smallConfig()); r.Lost || r.Positions != 3 {
		t.Errorf("intact log without a durable mark: got %+v", r)
	}
}

// TestAppendSyncsOnce checks that the durable mark costs no sync while the ballot stays the same.
func TestAppendSyncsOnce(t *testing.T) {
	disk, w, _ := threeAppends(t)
	syncs := 0
	disk.SetFault(func(_ int, op waltest.Op, _ string) error {
		if op == waltest.Datasync {
			syncs++
		}
		return nil
	})
	must(t, appendWait(w, true, entry(4, 2, nil)))
	must(t, appendWait(w, false))
	if syncs != 1 {
		t.Errorf("%d syncs, want 1", syncs)
	}
}

// TestRefusedBatchEndsChain checks that a state can't overtake entries that AppendTo refused.
func TestRefusedBatchEndsChain(t *testing.T) {
	w, _ := open(t, newDisk(), smallConfig())
	var chain wal.Chain
	for _, kind := range []uint8{0, wal.FirstState} { // 0 is not a valid kind
		if err := w.AppendTo(&chain, []wal.Record{{Kind: kind}}, true, func(error) {}); !errors.Is(err, errs.Invalid) {
			t.Errorf("kind %d: got %v, want errs.Invalid", kind, err)
		}
	}
}
