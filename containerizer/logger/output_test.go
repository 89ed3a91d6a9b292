package logger

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"mezzo/api/wire/outputtimes"
)

// TestOrder checks that the ranks give the order of the writes, however quickly the streams alternate, and also after the clock was
// set back. The times must still be those of the clock.
func TestOrder(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(dir+"/"+Stdout, nil, 0o600), os.WriteFile(dir+"/"+Stderr, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	out, err := Open(dir, Rotation{})
	if err != nil {
		t.Fatal(err)
	}
	const writes = 200
	streams := []Stream{Stdout, Stderr}
	for i := range writes {
		if i == writes/2 {
			out.order.rank += int64(time.Hour) // as if the clock was an hour ahead until now
		}
		out.Write(streams[i%2], []byte("x"))
	}
	out.Close()
	out.Close()
	out.Write(Stdout, []byte("too late"))

	var ranks, times [writes]int64
	for i, s := range streams {
		marks, err := os.ReadFile(filepath.Join(dir, outputtimes.FileName(string(s))))
		if err != nil {
			t.Fatal(err)
		}
		for b := range slices.Chunk(marks, outputtimes.MarkBytes) {
			m := outputtimes.ParseMark(b)
			write := 2*int(m.Offset) + i
			ranks[write], times[write] = max(ranks[write], m.UnixNanos), m.UnixNanos
		}
	}
	for i := 1; i < writes; i++ {
		if ranks[i] <= ranks[i-1] || times[i] == 0 || times[i] > time.Now().UnixNano() {
			t.Fatalf("write %d has rank %d after %d, and time %d", i, ranks[i], ranks[i-1], times[i])
		}
	}
}

// TestOpenRefusesFIFO checks that a task can't make a write wait.
func TestOpenRefusesFIFO(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(dir+"/"+Stdout, nil, 0o600), syscall.Mkfifo(dir+"/"+Stderr, 0o600)); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(dir+"/"+Stderr, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if _, err := Open(dir, Rotation{}); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("got %v, want EINVAL", err)
	}
}

// TestDroppedOutputIsMarked checks that a file shows the loss of output, even if the disk never takes a note about it.
func TestDroppedOutputIsMarked(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(dir+"/"+Stdout, nil, 0o600), os.WriteFile(dir+"/"+Stderr, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	out, err := Open(dir, Rotation{})
	if err != nil {
		t.Fatal(err)
	}
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	out.stdout.lossy.out = full
	out.Write(Stdout, []byte("lost"))
	out.Write(Stderr, []byte("kept"))
	out.Close()
	for name, want := range map[string]uint32{Stdout: 0o600 | outputtimes.DroppedMode, Stderr: 0o600} {
		var st syscall.Stat_t
		if err := syscall.Stat(dir+"/"+name, &st); err != nil || st.Mode&0o7777 != want {
			t.Errorf("%s has the mode %o, %v; want %o", name, st.Mode&0o7777, err, want)
		}
	}
}
