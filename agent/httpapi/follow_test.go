package httpapi

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/api/mesos/v1/agent"
	"mezzo/internal/tenantfs/files"
	"mezzo/internal/testenv"
)

// TestFileFollower checks that a fileFollower starts at the requested tail and then delivers all new
// output exactly once, even if the file is rotated, truncated, or removed and recreated.
func TestFileFollower(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "stdout")
	write := func(text string) {
		t.Helper()
		f, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteString(text); err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	// rotate does what the container's logger does with a full file.
	rotate := func() {
		t.Helper()
		if err := os.Rename(name, name+".1"); err != nil {
			t.Fatal(err)
		}
		write("")
	}
	var got strings.Builder
	collect := func(_ agent.ProcessIO_Data_Type, b []byte) error { got.Write(b); return nil }
	write("before\n")
	changes := newWriteWatcher()
	defer changes.close()

	// The argument of begin is how many bytes to replay from the end of the existing output.
	for tail, want := range map[uint64]string{0: "", 3: "re\n", math.MaxUint64: "before\n"} {
		x := &fileFollower{place: files.Place{Root: dir, Rel: "stdout", Virtual: "stdout"}, changes: changes}
		got.Reset()
		if err := errors.Join(x.begin(tail), x.sendRemaining(collect)); err != nil || got.String() != want {
			t.Errorf("tail of %d bytes: got %q, %v; want %q", tail, got.String(), err, want)
		}
		x.close()
	}

	// One follower now watches a series of changes. Each step lists the new output that it must
	// send.
	x := &fileFollower{place: files.Place{Root: dir, Rel: "stdout", Virtual: "stdout"}, changes: changes}
	defer x.close()
	if err := x.begin(0); err != nil {
		t.Fatal(err)
	}
	// written reports whether inotify has signaled a write.
	written := func() bool {
		select {
		case <-changes.seen:
			return true
		default:
			return false
		}
	}
	for i, step := range []struct {
		do   func()
		want string
	}{
		{func() {}, ""},
		{func() { write("a"); testenv.Until(t, "the report of a write", written) }, "a"},
		{func() { write("b"); rotate(); write("c") }, "bc"},
		{func() { rotate() }, ""},
		{func() { write("d") }, "d"},
		{func() { os.Remove(name) }, ""},
		{func() { write("e") }, "e"},
		{func() { os.Truncate(name, 0) }, ""},
		{func() { write("f") }, "f"},
		// Three times the size of the follower's read buffer.
		{func() { write(strings.Repeat("x", 3*followBytes)) }, strings.Repeat("x", 3*followBytes)},
	} {
		step.do()
		got.Reset()
		if err := x.advance(collect); err != nil {
			t.Fatal(err)
		}
		if got.String() != step.want {
			t.Errorf("step %d: got %.20q, want %.20q", i, got.String(), step.want)
		}
	}
}
