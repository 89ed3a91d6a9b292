package wal

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"mezzo/api/errs"
)

// FuzzScan checks that scanning an arbitrary segment file terminates, stays in bounds, and yields
// only records that are in the file. An invalid segment header is replaced with a valid one, so that
// every input reaches scan.
func FuzzScan(f *testing.F) {
	// The seed input is a valid segment with three records.
	h := header{Ensemble: ID{1}, Member: ID{2}, Sequence: 1, Salt: 3, Bytes: 2 * blockBytes, Base: headerBytes}
	data := make([]byte, h.Bytes)
	copy(data, h.encode())
	seedEnd := int64(headerBytes)
	for i, p := range [][]byte{[]byte("one"), nil, bytes.Repeat([]byte{7}, 500)} {
		r := record{Record: Record{Kind: FirstKind, Position: uint64(i), Payload: p}, synced: seedEnd, sum: checksum(p)}
		seedEnd += int64(copy(data[seedEnd:], r.append(nil, h.seed(), seedEnd)))
	}
	f.Add(data, uint16(0))
	f.Add(data[:blockBytes], uint16(200))
	f.Fuzz(func(t *testing.T, data []byte, cut uint16) {
		data = slices.Clone(data)
		// Simulate a torn write by zeroing everything from the offset cut on, but never the segment header.
		if n := min(int(cut), len(data)); n > headerBytes {
			clear(data[n:])
		}
		h, err := parseHeader(data)
		if err != nil {
			size := roundUp(max(int64(len(data)), blockBytes), blockBytes)
			data = append(data, make([]byte, size-int64(len(data)))...)
			h = header{Sequence: 1, Salt: 3, Bytes: size, Base: headerBytes, Ensemble: ID{1}, Member: ID{2}}
			copy(data, h.encode())
			if h, err = parseHeader(data); err != nil {
				t.Fatal(err)
			}
		}
		end := int64(headerBytes) // where the next record must start
		s := segment{header: h}
		err = s.scan(data, func(offset int64, r record) {
			if offset != end || checksum(r.Payload) != r.sum {
				t.Fatalf("record %+v at %d, want at %d", r, offset, end)
			}
			if !bytes.Equal(r.append(nil, h.seed(), offset)[:recordHeaderBytes], data[offset:offset+recordHeaderBytes]) {
				t.Fatalf("record %+v at %d encodes to other bytes", r, offset)
			}
			end = offset + slotBytes(len(r.Payload))
		})
		if err != nil && !errors.Is(err, errs.Corrupt) {
			t.Fatalf("error %v is not errs.Corrupt", err)
		}
		if s.End != end {
			t.Fatalf("got %+v, %v, want end %d", s.SegmentReport, err, end)
		}
		if s.Torn < 0 || s.End+s.Torn > h.Bytes {
			t.Fatalf("a torn write of %d bytes at %d does not fit the segment of %d bytes", s.Torn, s.End, h.Bytes)
		}
		if s.syncedEnd > s.End {
			t.Fatalf("the segment counts as durable up to %d, but its records end at %d", s.syncedEnd, s.End)
		}
	})
}
