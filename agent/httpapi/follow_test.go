package httpapi

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/api/mesos/v1/agent"
	"mezzo/internal/files"
	"mezzo/internal/testenv"
)

// TestFollowed checks that a fileFollower starts at the requested tail and then delivers all new
// output exactly once, even if the file is rotated, truncated, or removed and recreated.
func TestFollowed(t *testing.T) {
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
	for tail, want := range map[uint64]string{0: "", 3: "re\n", math.MaxUint64: "before\n"} {
		x := &fileFollower{place: files.Place{Root: dir, Rel: "stdout", Virtual: "stdout"}, changes: changes}
		got.Reset()
		if err := errors.Join(x.begin(tail), x.sendRemaining(collect)); err != nil || got.String() != want {
			t.Errorf("the last %d bytes: %q, %v", tail, got.String(), err)
		}
		x.close()
	}
	x := &fileFollower{place: files.Place{Root: dir, Rel: "stdout", Virtual: "stdout"}, changes: changes}
	defer x.close()
	if err := x.begin(0); err != nil {
		t.Fatal(err)
	}
	written := func() bool {
		select {
		case <-changes.seen:
			return true
		default:
			return false
		}
	}
	for _, step := range []struct {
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
		{func() { write(strings.Repeat("x", 3*followBytes)) }, strings.Repeat("x", 3*followBytes)},
	} {
		step.do()
		got.Reset()
		if err := x.advance(collect); err != nil {
			t.Fatal(err)
		}
		if got.String() != step.want {
			t.Errorf("got %.20q, want %.20q", got.String(), step.want)
		}
	}
}
