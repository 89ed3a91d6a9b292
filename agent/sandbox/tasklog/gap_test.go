package tasklog

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"mezzo/api/wire/outputtimes"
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
	want("a reader that has reconnected before its first piece", open(All, open(All, "").Cursor()), "…ef")
	want("a reader of the last line", open(1, ""), "f")
}

// TestLost checks that a log reports the output that a full disk or the task itself has destroyed.
func TestLost(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	s.write("stdout", "a\n", 1)
	s.write("stderr", "b\n", 2)
	want := func(text string) {
		t.Helper()
		l := s.open(nil)
		defer l.Close()
		if got := l.Lost(); !strings.Contains(got, text) || (got == "") != (text == "") {
			t.Errorf("got %q, want %q", got, text)
		}
	}
	want("")
	s.must(syscall.Chmod(s.path("stderr"), 0o600|outputtimes.DroppedMode))
	want("could not write all of stderr")
	if top := (files.Place{Root: s.dir}); !IsWhole(top, "stdout") || IsWhole(top, "stderr") {
		t.Error("only stdout must be whole")
	}
	s.must(os.Remove(s.path("stdout")))
	want("has deleted its file stdout")
}

// TestTailKeepsInterruptedLine checks that a line belongs to the tail if its end does.
func TestTailKeepsInterruptedLine(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	s.write("stdout", "first\ncopying... ", 1)
	s.write("stderr", "warning\n", 2)
	s.write("stdout", "done\n", 3)
	for lines, want := range map[int64]string{1: "…copying... done\n", 2: "…copying... WARNING\ndone\n", 3: "first\ncopying... WARNING\ndone\n"} {
		expect(t, fmt.Sprint(lines, " lines"), s.read(func(o *Options) { o.Lines = lines }), want)
	}
}
