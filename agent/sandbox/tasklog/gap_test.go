package tasklog

import (
	"fmt"
	"testing"

	"mezzo/containerizer/logger"
	"mezzo/internal/tenantfs/files"
)

// TestGaps checks that a reader learns of each output that rotation has taken from it, and of no other.
func TestGaps(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	out := s.output(logger.Rotation{MaxBytes: 2, Files: 2})
	defer out.Close()
	write := func(lines string) {
		for _, line := range lines {
			out.Write(logger.Stdout, fmt.Appendf(nil, "%c\n", line))
		}
	}
	open := func(lines int64, cursor string) *Log {
		l, err := Open(files.Place{Root: s.dir}, Options{Streams: []string{"stdout"}, Lines: lines, Bytes: All, Cursor: cursor})
		s.must(err)
		t.Cleanup(l.Close)
		return l
	}
	want := func(what string, l *Log, text string) {
		t.Helper()
		got := ""
		for p, err := l.Next(false); len(p.Data) > 0 && err == nil; p, err = l.Next(false) {
			if p.Cut || p.Overtaken {
				got += "…"
			}
			got += string(p.Data[:1])
		}
		if got != text {
			t.Errorf("%s: got %q, want %q", what, got, text)
		}
	}
	write("ab")
	follower := open(All, "")
	want("before any loss", follower, "ab")
	cursor := follower.Cursor()
	write("cdef")
	want("a follower", follower, "…ef")
	want("a follower that has reconnected", open(All, cursor), "…ef")
	want("a new reader", open(All, ""), "…ef")
	want("a reader of the last line", open(1, ""), "f")
}
