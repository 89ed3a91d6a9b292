package wal_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"mezzo/replog/wal"
	"mezzo/replog/wal/waltest"
)

var (
	ensemble = wal.ID{1, 2, 3}
	member   = wal.ID{4, 5, 6}
)

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 1)) }

// smallConfig returns a configuration with the smallest segments, so that tests fill many of them.
func smallConfig() wal.Config {
	return wal.Config{Dir: "disk", Ensemble: ensemble, Member: member, SegmentBytes: 16 << 10}
}

// open opens a log that is closed at the end of the test. A disk failure fails the test.
func open(t testing.TB, disk wal.FS, cfg wal.Config) (*wal.WAL, *wal.Report) {
	t.Helper()
	w, r, err := wal.Open(cfg, wal.Deps{FS: disk, Fatal: func(err error) { t.Errorf("fatal: %v", err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Close() })
	return w, r
}

func entry(position, ballot uint64, payload []byte) wal.Record {
	return wal.Record{Kind: 1, Position: position, Ballot: ballot, Payload: payload}
}

// payload returns size bytes derived from position and ballot, so that tests can tell records apart.
func payload(position, ballot uint64, size int) []byte {
	b := make([]byte, size)
	var word [16]byte
	binary.LittleEndian.PutUint64(word[:], position)
	binary.LittleEndian.PutUint64(word[8:], ballot)
	for i := range b {
		b[i] = word[i%16] + byte(i)
	}
	return b
}

// appendWait appends the records and waits for the result. With sync, they are durable on success.
func appendWait(w *wal.WAL, sync bool, records ...wal.Record) error {
	done := make(chan error, 1)
	if err := w.Append(records, sync, func(err error) { done <- err }); err != nil {
		return err
	}
	return <-done
}

// truncate discards the positions below the given one and waits for the result.
func truncate(w *wal.WAL, below uint64) error {
	done := make(chan error, 1)
	if err := w.Truncate(below, func(err error) { done <- err }); err != nil {
		return err
	}
	return <-done
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// contents returns all entries of the log, by position.
func contents(t testing.TB, w *wal.WAL) map[uint64]wal.Record {
	t.Helper()
	out := map[uint64]wal.Record{}
	for r, err := range w.Records(0, 1<<63) {
		if err != nil {
			t.Fatal(err)
		}
		out[r.Position] = r
	}
	return out
}

func equalRecords(a, b wal.Record) bool {
	return a.Kind == b.Kind && a.Position == b.Position && a.Ballot == b.Ballot && bytes.Equal(a.Payload, b.Payload)
}

// diffRecords returns an error that describes a difference between got and want, or nil.
func diffRecords(got, want map[uint64]wal.Record) error {
	for p, r := range want {
		if g, ok := got[p]; !ok || !equalRecords(g, r) {
			return fmt.Errorf("position %d is ballot %d with %d bytes (exists: %v), want ballot %d with %d bytes",
				p, g.Ballot, len(g.Payload), ok, r.Ballot, len(r.Payload))
		}
	}
	for p := range got {
		if _, ok := want[p]; !ok {
			return fmt.Errorf("position %d exists, want none", p)
		}
	}
	return nil
}

// tornBytes returns the total size of the torn writes in all segments.
func tornBytes(r *wal.Report) int64 {
	n := int64(0)
	for _, s := range r.Segments {
		n += s.Torn
	}
	return n
}

func newDisk() *waltest.Disk { return waltest.New() }
