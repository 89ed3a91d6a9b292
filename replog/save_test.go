package replog

// These tests check that an entry is on disk before the saved state declares it chosen (State.Chosen
// counts the chosen positions). Otherwise a restarted replica would skip the entry,
// or apply an older leader's entry that was never chosen.

import (
	"log/slog"
	"math/rand/v2"
	"testing"

	"mezzo/replog/paxos"
	"mezzo/replog/wal"
	"mezzo/replog/wal/waltest"
)

// TestPowerFailsDuringCatchUp cuts the power while a replica saves fetched entries together with
// the state that declares them chosen.
func TestPowerFailsDuringCatchUp(t *testing.T) {
	d := waltest.New()
	w := openWAL(t, d)
	ready := &paxos.Ready{State: &paxos.State{Chosen: 4}}
	for p := range uint64(4) {
		// Each entry spans several 512-byte sectors, and its last byte is nonzero, unlike a lost sector.
		ready.Entries = append(ready.Entries, paxos.Entry{Position: p, Kind: paxos.Data, Data: []byte{2000: 1}})
	}
	// The records must stay unsynced, so that Crash keeps a random subset of their sectors. The WAL
	// always syncs a new file after its first batch, so an empty batch goes first.
	for _, batch := range [][]wal.Record{nil, records(ready)} {
		written := make(chan error, 1)
		if err := w.Append(batch, false /* sync */, func(err error) { written <- err }); err != nil {
			t.Fatal(err)
		}
		if err := <-written; err != nil {
			t.Fatal(err)
		}
	}
	for seed := range uint64(200) {
		wantChosenEntries(t, d.Crash(rand.New(rand.NewPCG(seed, 0))))
	}
}

// TestStateDoesNotOvertakeEntries fills the disk, so that an entry does not fit while the smaller
// state that follows it would.
func TestStateDoesNotOvertakeEntries(t *testing.T) {
	d := waltest.New()
	w := openWAL(t, d)
	d.SetCapacity(d.Used()) // no file can grow
	// The loop has no core and does not run: the test calls its methods directly. The entry needs a
	// new segment, for which there is no room. The state would fit into the existing one.
	lp := newLoop(&Log{wal: &disk{WAL: w}, deps: Deps{Log: slog.New(slog.DiscardHandler)}}, nil)
	lp.save(t.Context(), &paxos.Ready{Entries: []paxos.Entry{{Kind: paxos.Data, Data: make([]byte, 1<<20)}}})
	lp.save(t.Context(), &paxos.Ready{State: &paxos.State{Chosen: 1}})
	// Wait for the result of every save that was passed to the WAL.
	for lp.issued > 0 {
		<-lp.hasResults
		lp.handleSaved()
	}
	if !lp.stalled {
		t.Fatal("the loop is not waiting for disk space, so the entry fit on the full disk")
	}
	wantChosenEntries(t, d.Clone())
}

// openWAL opens a write-ahead log that is closed at the end of the test.
func openWAL(t *testing.T, d *waltest.Disk) *wal.WAL {
	t.Helper()
	w, _, err := wal.Open(wal.Config{Ensemble: walOwner, SegmentBytes: 16 << 10}, wal.Deps{FS: d, Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	return w
}

// wantChosenEntries fails the test if d contains fewer entries than its state declares chosen.
func wantChosenEntries(t *testing.T, d *waltest.Disk) {
	t.Helper()
	report, err := wal.Verify(d)
	if err != nil {
		t.Fatal(err)
	}
	state, err := StateOf(report)
	if err != nil {
		t.Fatal(err)
	}
	if uint64(report.Positions) < state.Chosen {
		t.Fatalf("%d positions are chosen, but only %d are on disk", state.Chosen, report.Positions)
	}
}
