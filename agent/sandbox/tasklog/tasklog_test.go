package tasklog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"

	"mezzo/api/errs"
	"mezzo/api/wire/outputtimes"
	"mezzo/containerizer/logger"
	"mezzo/internal/tenantfs/files"
)

// sandbox is a directory that a test writes to by hand, or through a logger.Output.
type sandbox struct {
	t   interface{ Fatal(...any) }
	dir string
}

func (s sandbox) must(err error) {
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s sandbox) path(name string) string { return filepath.Join(s.dir, name) }

// output returns the writer that the agent's tasks have. The caller must close it.
func (s sandbox) output(r logger.Rotation) *logger.Output {
	s.append("stdout", "")
	s.append("stderr", "")
	out, err := logger.Open(s.dir, r)
	s.must(err)
	return out
}

// append adds text to a file, and returns the mark without a time for its beginning.
func (s sandbox) append(name, text string) outputtimes.Mark {
	f, err := os.OpenFile(s.path(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	s.must(err)
	defer f.Close()
	var st syscall.Stat_t
	s.must(syscall.Fstat(int(f.Fd()), &st))
	_, err = f.WriteString(text)
	s.must(err)
	return outputtimes.Mark{Inode: st.Ino, Offset: st.Size}
}

// write adds text to a stream, with a mark for each time.
func (s sandbox) write(stream, text string, unixMillis ...int64) {
	m := s.append(stream, text)
	for _, at := range unixMillis {
		m.UnixNanos = at * 1e6
		s.mark(stream, m)
	}
}

func (s sandbox) mark(stream string, m outputtimes.Mark) {
	b := m.Bytes()
	s.append(outputtimes.FileName(stream), string(b[:]))
}

func (s sandbox) rotate(name string) {
	s.must(os.Rename(s.path(name), s.path(name+".1")))
	s.append(name, "")
}

// everything returns the options for all output, after change has edited them.
func everything(change func(*Options)) Options {
	o := Options{Streams: []string{"stdout", "stderr"}, Lines: All, Bytes: All}
	if change != nil {
		change(&o)
	}
	return o
}

func (s sandbox) open(change func(*Options)) *Log {
	l, err := Open(files.Place{Root: s.dir}, everything(change))
	s.must(err)
	return l
}

// next returns the text of the next piece. That of stderr is in upper case.
func (s sandbox) next(l *Log) (string, Piece) {
	p, err := l.Next(true /* wholeRunes */)
	s.must(err)
	if p.Stream == "stderr" {
		return strings.ToUpper(string(p.Data)), p
	}
	return string(p.Data), p
}

// drain returns the rest of l. A "…" stands for skipped output.
func (s sandbox) drain(l *Log) string {
	var all strings.Builder
	for text, p := s.next(l); text != ""; text, p = s.next(l) {
		if p.Skipped {
			all.WriteString("…")
		}
		all.WriteString(text)
	}
	return all.String()
}

func (s sandbox) read(change func(*Options)) string {
	l := s.open(change)
	defer l.Close()
	return s.drain(l)
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %.200q, want %.200q", what, got, want)
	}
}

// TestModel mixes writes, rotations, reads, reconnects and tails. The model is one list of lines.
func TestModel(t *testing.T) {
	base := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		dir, _ := os.MkdirTemp(base, "")
		s := sandbox{t, dir}
		l := s.open(nil) // no file exists yet
		out := s.output(logger.Rotation{MaxBytes: rapid.Int64Range(0, 40).Draw(t, "size"), Files: maxFiles})
		defer out.Close()
		var lines []string
		read := ""
		steps := rapid.SampledFrom([]string{"stdout", "stderr", "read", "resume", "tail"})
		for i, step := range rapid.SliceOfN(steps, 0, 30).Draw(t, "steps") {
			switch step {
			case "stdout", "stderr":
				line := fmt.Sprintln("line", i)
				cut := rapid.IntRange(0, len(line)).Draw(t, "cut") // so a line may begin in one file and end in the next
				out.Write(logger.Stream(step), []byte(line[:cut]))
				out.Write(logger.Stream(step), []byte(line[cut:]))
				lines = append(lines, map[string]string{"stdout": line, "stderr": strings.ToUpper(line)}[step])
			case "read":
				text, _ := s.next(l)
				read += text
			case "resume":
				cursor := l.Cursor()
				l.Close()
				l = s.open(func(o *Options) { o.Cursor = cursor })
			case "tail":
				n := rapid.IntRange(0, len(lines)+1).Draw(t, "lines")
				want := strings.Join(lines[max(0, len(lines)-n):], "")
				if n > 0 && n < len(lines) {
					want = "…" + want
				}
				if got := s.read(func(o *Options) { o.Lines = int64(n) }); got != want {
					t.Fatalf("the last %d lines are %q, want %q", n, got, want)
				}
			}
		}
		defer l.Close()
		if got, want := read+s.drain(l), strings.Join(lines, ""); got != want {
			t.Fatalf("read %q, want %q", got, want)
		}
	})
}

// TestFollowKeepsOrder reads while the streams alternate, and the output and the marks are rotated.
func TestFollowKeepsOrder(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	out := s.output(logger.Rotation{MaxBytes: 13_000, Files: maxMarkFiles})
	l := s.open(nil)
	defer l.Close()
	var want strings.Builder
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer out.Close()
		for i := range 2000 {
			line := fmt.Sprintf("%40d\n", i)
			want.WriteString(line)
			out.Write([]logger.Stream{"stdout", "stderr"}[i%2], []byte(line))
		}
	}()
	got := ""
	for ended := false; !ended; got += s.drain(l) {
		select {
		case <-done:
			ended = true
		default:
		}
	}
	expect(t, "followed", got, want.String())
	expect(t, "read afterwards", s.read(nil), want.String())
}

// TestFollowDuringRotation stops the writer after it has exchanged the names, and before it renames the full file.
func TestFollowDuringRotation(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	s.append("stdout", "one\n")
	l := s.open(nil)
	defer l.Close()
	s.append("stdout", "two\n")
	s.must(os.Rename(s.path("stdout"), s.path("stdout.2")))
	s.append(outputtimes.TempName("stdout"), "three\n")
	s.append("stdout", "")
	got := s.drain(l)
	s.must(os.Rename(s.path(outputtimes.TempName("stdout")), s.path("stdout.1")))
	s.append("stdout", "four\n")
	s.append(outputtimes.TempName("stdout"), "") // the next rotation begins
	expect(t, "followed", got+s.drain(l), "one\ntwo\nthree\nfour\n")
}

// TestRotationsOvertakeReader lets the writer fill any number of files between any two files that the reader opens.
func TestRotationsOvertakeReader(t *testing.T) {
	base := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		dir, _ := os.MkdirTemp(base, "")
		s := sandbox{t, dir}
		out := s.output(logger.Rotation{MaxBytes: 1, Files: maxFiles})
		defer out.Close()
		l := s.open(nil)
		defer l.Close()
		want := ""
		bursts := rapid.SliceOfN(rapid.IntRange(0, 3), 1, 5).Draw(t, "files before each open")
		l.streams[0].output.open = func(p files.Place) (file, error) {
			if len(bursts) > 0 {
				for range bursts[0] {
					line := fmt.Sprintln(len(want))
					want += line
					out.Write(logger.Stdout, []byte(line))
				}
				bursts = bursts[1:]
			}
			return open(p)
		}
		got := ""
		for len(bursts) > 0 {
			got += s.drain(l)
		}
		if got += s.drain(l); got != want {
			t.Fatalf("read %q, want %q", got, want)
		}
	})
}

func TestBeginning(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	s.write("stderr", "fetched\n") // the fetcher writes no marks
	s.write("stdout", "one\ntw", 10)
	s.write("stderr", "old\n", 20)
	s.rotate("stdout")
	s.write("stdout", "o\nthree\n", 30)
	s.write("stdout", "four", 40)
	for want, change := range map[string]func(*Options){
		"FETCHED\none\ntwOLD\no\nthree\nfour": func(o *Options) { o.Lines = 6 },
		"…one\ntwOLD\no\nthree\nfour":         func(o *Options) { o.Lines = 5 },
		"…two\nthree\nfour":                   func(o *Options) { o.Lines = 3 }, // "two" has ended after "old"
		"…four":                               func(o *Options) { o.Lines, o.Since = 1, time.UnixMilli(5) },
		"":                                    func(o *Options) { o.Lines = 0 },
		"…three\nfour":                        func(o *Options) { o.Since = time.UnixMilli(21) },
		"…twOLD\no\nthree\nfour":              func(o *Options) { o.Bytes = 20 },
		"LD\nour":                             func(o *Options) { o.Bytes, o.Raw = 3, true },
		"FETCHED\nOLD\n":                      func(o *Options) { o.Streams = o.Streams[1:] },
	} {
		expect(t, "the log", s.read(change), want)
	}
}

func TestTimes(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	stale := s.append("stdout", "") // of a deleted file with the same inode
	stale.UnixNanos = 99e6
	s.mark("stdout", stale)
	s.mark("stdout", outputtimes.Mark{Inode: 1})
	s.write("stdout", "a\nb", 10)
	s.write("stdout", "\nc\n", 20)
	s.write("stdout", "disk full\n", 0)
	s.write("stdout", "d\n", 0, 30)
	s.rotate(outputtimes.FileName("stdout"))
	s.write("stderr", "clock set back\n", 31, 5)
	s.write("stdout", "e\n", 32, 6)
	s.append(outputtimes.FileName("stdout"), "half a mark")
	l := s.open(nil)
	defer l.Close()
	var got []string
	for text, p := s.next(l); text != ""; text, p = s.next(l) {
		got = append(got, fmt.Sprint(text, p.Times))
	}
	want := "a\nb\nc\ndisk full\nd\n[{0 10} {2 20} {3 0} {4 30}] CLOCK SET BACK\n[{0 5}] e\n[{0 6}]"
	expect(t, "the pieces", strings.Join(got, " "), want)
}

func TestResumeAfterRemoval(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	s.write("stdout", "old\n")
	first := s.open(nil)
	defer first.Close()
	for _, text := range []string{"kept\n", "new\n"} {
		s.rotate("stdout")
		s.write("stdout", text)
	}
	expect(t, "the log", s.read(func(o *Options) { o.Cursor = first.Cursor() }), "…kept\nnew\n")
}

func TestCharactersStayWhole(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	l := s.open(nil)
	defer l.Close()
	const text = "a€😀"
	all := ""
	for i := range len(text) {
		s.write("stdout", text[i:i+1], int64(2*i+1))
		s.write("stderr", "-", int64(2*i+2))
		all += s.drain(l)
	}
	for _, got := range []string{all, s.read(nil)} {
		if !utf8.ValidString(got) || strings.ReplaceAll(got, "-", "") != text {
			t.Errorf("got %q", got)
		}
	}
}

// TestTaskChangesItsFiles follows a task that truncates and removes its output.
func TestTaskChangesItsFiles(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	l := s.open(nil)
	defer l.Close()
	s.write("stdout", "first\n", 1)
	expect(t, "at first", s.drain(l), "first\n")
	s.write("stdout", "unread\n", 2)
	s.must(os.Truncate(s.path("stdout"), 0))
	s.write("stderr", "e\n", 3)
	s.write("stdout", "a\n", 4)
	expect(t, "after a truncation", s.drain(l), "E\na\n")
	s.must(os.Remove(s.path("stdout")))
	expect(t, "without the file", s.drain(l), "")
	long := strings.Repeat("x", 3*pieceBytes)
	s.write("stdout", long)
	expect(t, "from a new file", s.drain(l), long)
	if info, err := l.Newest()[0].Stat(); err != nil || info.Size() != int64(len(long)) {
		t.Errorf("the newest file of stdout is not the new one: %v, %v", info, err)
	}
}

func TestFilesThatAreNotTheTasks(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	s.write("stdout", "own\n")
	s.must(errors.Join(
		os.Symlink("/etc/passwd", s.path("stdout.1")), os.Symlink("/dev/zero", s.path(outputtimes.FileName("stderr"))),
		syscall.Mkfifo(s.path(outputtimes.FileName("stdout")), 0o600),
	))
	expect(t, "the log", s.read(nil), "own\n")
	s.must(os.Symlink("/etc/passwd", s.path("stderr")))
	if _, err := Open(files.Place{Root: s.dir}, everything(nil)); !errors.Is(err, errs.Invalid) {
		t.Errorf("with a link for stderr: %v", err)
	}
}

// bytesRead returns how many bytes this process reads while f runs.
func bytesRead(t *testing.T, f func()) int64 {
	count := func() (n int64) {
		text, err := os.ReadFile("/proc/self/io")
		if _, scanErr := fmt.Sscanf(string(text), "rchar: %d", &n); err != nil || scanErr != nil {
			t.Skip("the kernel does not count reads")
		}
		return n
	}
	before := count()
	f()
	return count() - before
}

// TestTailReadsOnlyTheEnd checks that the cost of a tail does not grow with the files.
func TestTailReadsOnlyTheEnd(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	s.write("stdout", "")
	s.write(outputtimes.FileName("stdout"), "")
	s.must(errors.Join(os.Truncate(s.path("stdout"), 16<<20), os.Truncate(s.path(outputtimes.FileName("stdout")), 3<<20)))
	s.write("stdout", "\na\n", 1)
	s.write("stdout", "b\n", 2)
	n := bytesRead(t, func() { expect(t, "the tail", s.read(func(o *Options) { o.Lines = 1 }), "…b\n") })
	if n > 64<<10 {
		t.Errorf("one line has cost %d KiB of reads", n>>10)
	}
}

// TestHugeFiles gives a Log sparse files, which cost a task nothing.
func TestHugeFiles(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	for _, name := range []string{"stdout", outputtimes.FileName("stdout")} {
		s.append(name, "")
		s.must(os.Truncate(s.path(name), 1<<36))
	}
	n := bytesRead(t, func() {
		l := s.open(func(o *Options) { o.Lines = 1 })
		defer l.Close()
		s.must(os.Truncate(s.path(outputtimes.FileName("stdout")), 1<<37))
		for range 10 {
			if _, p := s.next(l); len(p.Data) != pieceBytes || p.Times != nil {
				t.Fatalf("a piece has %d bytes, and the times %v", len(p.Data), p.Times)
			}
		}
	})
	if n > maxCountedBytes+3*maxMarks*outputtimes.MarkBytes {
		t.Errorf("the log has read %d MiB", n>>20)
	}
}

// TestNoise checks that no content of the marks makes a Log fail, or lose or repeat output.
func TestNoise(t *testing.T) {
	base := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		dir, _ := os.MkdirTemp(base, "")
		s := sandbox{t, dir}
		inodes := []uint64{0, s.append("stdout.1", "a\nb").Inode, s.append("stdout", "c\nd\n").Inode, s.append("stderr", "1\n2\n").Inode}
		number := rapid.OneOf(rapid.Int64Range(-1, 5), rapid.Int64())
		for _, stream := range rapid.SliceOfN(rapid.SampledFrom([]string{"stdout", "stderr"}), 0, 20).Draw(t, "marks") {
			s.mark(stream, outputtimes.Mark{
				Inode: rapid.SampledFrom(inodes).Draw(t, "inode"), Offset: number.Draw(t, "offset"), UnixNanos: number.Draw(t, "time"),
			})
		}
		s.read(func(o *Options) {
			o.Lines, o.Bytes = rapid.Int64Range(0, 6).Draw(t, "lines"), rapid.Int64Range(0, 12).Draw(t, "bytes")
		})
		got := []byte(s.read(nil))
		if slices.Sort(got); string(got) != "\n\n\n\n\n12abcd" {
			t.Fatalf("the log has the bytes %q", got)
		}
	})
}

// TestManyFiles checks how many files a task can make a Log keep open.
func TestManyFiles(t *testing.T) {
	s := sandbox{t, t.TempDir()}
	l := s.open(nil)
	defer l.Close()
	for round := range 3 {
		for i := range maxFiles + 2 {
			name := strings.TrimSuffix(fmt.Sprint("stdout.", i), ".0")
			_ = os.Remove(s.path(name)) // it is missing in the first round
			s.append(name, strings.Repeat("x", round+1))
		}
		s.mark("stdout", outputtimes.Mark{Inode: 1}) // makes the log look for new files
		s.next(l)
		if n := len(l.streams[0].output.files); n > maxFiles {
			t.Fatalf("%d files are open", n)
		}
	}
}
