package tasklog

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"mezzo/api/outputtimes"
	"mezzo/api/web"
)

// mark returns the mark of an offset in the newest file.
func (l logger) mark(offset, millis int) string {
	var st syscall.Stat_t
	if err := syscall.Stat(filepath.Join(l.dir, "stdout"), &st); err != nil {
		l.t.Fatal(err)
	}
	b := outputtimes.Mark{Inode: st.Ino, Offset: int64(offset), UnixNanos: int64(millis) * 1e6}.Bytes()
	return string(b[:])
}

// times writes files of marks, the newest first, and returns the times of each chunk in the last tailBytes.
func (l logger) times(tailBytes int64, marks ...string) (all [][]web.LogTime) {
	for i, text := range marks {
		name := strings.TrimSuffix(fmt.Sprint(outputtimes.FileName("stdout"), ".", i), ".0")
		if err := os.WriteFile(filepath.Join(l.dir, name), []byte(text), 0o600); err != nil {
			l.t.Fatal(err)
		}
	}
	r, err := Tail(l.place(), tailBytes)
	if err != nil {
		l.t.Fatal(err)
	}
	defer r.Close()
	for {
		chunk, _, err := r.Next(true /* wholeRunes */)
		if err != nil {
			l.t.Fatal(err)
		}
		if len(chunk) == 0 {
			return all
		}
		all = append(all, r.Times(chunk))
	}
}

func TestTimes(t *testing.T) {
	l := logger{t, t.TempDir(), 2}
	expect := func(what string, got [][]web.LogTime, want string) {
		t.Helper()
		if fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, want %s", what, got, want)
		}
	}
	l.write("a\nb\nc\nd\n")
	expect("without marks", l.times(math.MaxInt64), "[[]]")
	older := l.mark(2, 1) + l.mark(0, 10) + l.mark(3, 20) + l.mark(6, 30) // the first is of a deleted file with that inode
	unknown := l.mark(2, 0)
	l.rotate()
	l.write("e\n")
	newer := l.mark(0, 40) + "half a mark"
	expect("all", l.times(math.MaxInt64, newer, older), "[[{0 10} {2 20} {3 30}] [{0 40}]]")
	expect("a tail", l.times(6, newer, older), "[[{0 20} {1 30}] [{0 40}]]")
	expect("a mark without a time", l.times(math.MaxInt64, newer, older[:2*outputtimes.MarkBytes]+unknown), "[[{0 10} {1 0}] [{0 40}]]")
	expect("behind too many marks", l.times(2, l.mark(0, 40)+strings.Repeat(l.mark(9, 50), maxMarks)), "[[]]")
}

func TestTimesAreBounded(t *testing.T) {
	l := logger{t, t.TempDir(), 1}
	l.write(strings.Repeat("\n", 2*maxTimes))
	var marks strings.Builder
	for i := range 2 * maxTimes {
		marks.WriteString(l.mark(i, i+1))
	}
	if got := l.times(math.MaxInt64, marks.String())[0]; len(got) != maxTimes+1 || got[maxTimes] != (web.LogTime{Line: maxTimes}) {
		t.Errorf("%d times, and the last is %v; want an unknown one after %d", len(got), got[len(got)-1], maxTimes)
	}
}
