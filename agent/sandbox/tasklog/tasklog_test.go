package tasklog

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"mezzo/internal/tenantfs/files"
)

// logger writes and rotates a stream as containerizer/logger does.
type logger struct {
	t    interface{ Fatal(...any) }
	dir  string
	keep int // the number of files
}

func (l logger) place() files.Place { return files.Place{Root: l.dir, Rel: "stdout"} }

func (l logger) write(text string) {
	f, err := os.OpenFile(filepath.Join(l.dir, "stdout"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err == nil {
		_, err = f.WriteString(text)
		f.Close()
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l logger) rotate() {
	name := func(i int) string { return strings.TrimSuffix(filepath.Join(l.dir, fmt.Sprint("stdout.", i)), ".0") }
	for i := l.keep - 1; i > 0; i-- {
		_ = os.Rename(name(i-1), name(i)) // it may not exist yet
	}
	l.write("")
}

func (l logger) drain(r *Reader) (text string, skipped bool) {
	for {
		chunk, s, err := r.Next(true /* wholeRunes */)
		if err != nil {
			l.t.Fatal(err)
		}
		if len(chunk) == 0 {
			return text, skipped
		}
		text, skipped = text+string(chunk), skipped || s
	}
}

// TestNothingIsLostOrRepeated mixes writes, rotations, reads and reconnects. The model is one string.
func TestNothingIsLostOrRepeated(t *testing.T) {
	base := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		dir, _ := os.MkdirTemp(base, "")
		l := logger{t, dir, maxFiles}
		r, err := Tail(l.place(), 1<<20)
		written, read := "", ""
		for i, step := range rapid.SliceOfN(rapid.SampledFrom([]string{"write", "rotate", "read", "resume"}), 0, 25).Draw(t, "steps") {
			switch step {
			case "write":
				written += fmt.Sprintln("line", i)
				l.write(fmt.Sprintln("line", i))
			case "rotate":
				l.rotate()
			case "read":
				chunk, _, _ := r.Next(true /* wholeRunes */)
				read += string(chunk)
			case "resume":
				position := r.Position()
				r.Close()
				r, err = Resume(l.place(), position)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		defer r.Close()
		if rest, skipped := l.drain(r); read+rest != written || skipped {
			t.Fatalf("read %q (skipped: %v), want %q", read+rest, skipped, written)
		}
	})
}

func TestTail(t *testing.T) {
	l := logger{t, t.TempDir(), 3}
	l.write("one\ntwo\n")
	l.rotate()
	l.write("three\n")
	for n, want := range map[int64]string{
		0: "", 5: "", 6: "three\n", 8: "three\n", 10: "two\nthree\n", 13: "two\nthree\n", 99: "one\ntwo\nthree\n",
	} {
		r, err := Tail(l.place(), n)
		if err != nil {
			t.Fatal(err)
		}
		if got, skipped := l.drain(r); got != want || skipped != (want != "" && n < 99) {
			t.Errorf("the last %d bytes: %q (skipped: %v), want %q", n, got, skipped, want)
		}
		r.Close()
	}
}

func TestResumeAfterRemoval(t *testing.T) {
	l := logger{t, t.TempDir(), 2}
	l.write("old\n")
	first, _ := Tail(l.place(), 99)
	defer first.Close()
	for _, text := range []string{"kept\n", "new\n"} {
		l.rotate()
		l.write(text)
	}
	r, _ := Resume(l.place(), first.Position())
	defer r.Close()
	if got, skipped := l.drain(r); got != "kept\nnew\n" || !skipped {
		t.Errorf("got %q (skipped: %v)", got, skipped)
	}
}

func TestCharactersStayWhole(t *testing.T) {
	l := logger{t, t.TempDir(), 2}
	r, _ := Tail(l.place(), 99)
	defer r.Close()
	const text = "a€😀"
	all := ""
	for i := range len(text) {
		l.write(text[i : i+1])
		got, _ := l.drain(r)
		if all += got; !utf8.ValidString(got) {
			t.Errorf("got %q", got)
		}
	}
	if all != text {
		t.Errorf("got %q", all)
	}
}

func TestLinkOutOfSandbox(t *testing.T) {
	l := logger{t, t.TempDir(), 2}
	if err := os.Symlink("/etc/passwd", filepath.Join(l.dir, "stdout.1")); err != nil {
		t.Fatal(err)
	}
	l.write("own\n")
	r, _ := Tail(l.place(), 1<<20)
	defer r.Close()
	if got, _ := l.drain(r); got != "own\n" {
		t.Errorf("got %q", got)
	}
}
