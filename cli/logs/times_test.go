package logs

import (
	"slices"
	"testing"
	"time"

	"mezzo/api/outputtimes"
	"mezzo/cli/internal/output"
)

// TestLineTimes checks that a line has the time of its first byte, however the reads of output and marks are cut.
func TestLineTimes(t *testing.T) {
	var stored []byte
	for _, m := range []outputtimes.Mark{
		{Inode: 7, Offset: 0, UnixNanos: 9e9}, {Inode: 7, Offset: 50, UnixNanos: 9e9}, // a deleted file with the same inode
		{Inode: 7, Offset: 2}, // an unknown time
		{Inode: 7, Offset: 4, UnixNanos: 1e9}, {Inode: 8, Offset: 0, UnixNanos: 8e9},
		{Inode: 7, Offset: 10, UnixNanos: 2e9}, {Inode: 7, Offset: 13, UnixNanos: 3e9},
	} {
		b := m.Bytes()
		stored = append(stored, b[:]...)
	}
	const written = "o\nx\none\nhalf\nlast"
	for _, tc := range []struct {
		times lineTimes
		want  string
	}{
		{lineTimes{show: true}, output.UnknownTime + " o\n" + output.UnknownTime + " x\n1970-01-01T00:00:01.000000000Z one\n" +
			"1970-01-01T00:00:01.000000000Z half\n1970-01-01T00:00:03.000000000Z last"},
		{lineTimes{since: time.Unix(2, 0)}, "o\nx\nlast"},
	} {
		for size := 1; size <= len(written); size++ {
			l := tc.times
			l.marks = map[uint64][]outputtimes.Mark{}
			for part := range slices.Chunk(stored, size) {
				_, _ = l.Write(part)
			}
			got := ""
			for offset := 0; offset < len(written); offset += size {
				got += string(l.convert(l.marks[7], int64(offset), []byte(written[offset:min(offset+size, len(written))])))
			}
			if got != tc.want {
				t.Errorf("in parts of %d bytes: got %q, want %q", size, got, tc.want)
			}
		}
	}
}
