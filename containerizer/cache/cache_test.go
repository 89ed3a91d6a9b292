package cache

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pin gives a container its cache, and writes a file of this size there.
func pin(t *testing.T, s *Store, container, owner, key string, bytes int) string {
	t.Helper()
	dir, err := s.Pin(container, owner, key)
	check(t, err)
	check(t, Prepare(dir, container, uint32(os.Getuid()), uint32(os.Getgid())))
	check(t, os.WriteFile(filepath.Join(FilesOf(dir), container), make([]byte, bytes), 0o600))
	return dir
}

// wantKept checks which directories exist. want has a 1 or a 0 for each.
func wantKept(t *testing.T, want string, dirs ...string) {
	t.Helper()
	got := ""
	for _, dir := range dirs {
		_, err := os.Lstat(dir)
		got += map[bool]string{true: "1", false: "0"}[err == nil]
	}
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func never() bool { return false }

func TestWhoShares(t *testing.T) {
	s := Open(t.TempDir(), "boot")
	first := pin(t, s, "a", "team", "key", 0)
	for i, c := range []struct {
		boot, owner, key string
		shares           bool
	}{{"boot", "team", "key", true}, {"boot", "other", "key", false}, {"boot", "team", "other", false}, {"next", "team", "key", false}} {
		if shares := pin(t, Open(s.dir, c.boot), fmt.Sprint(i), c.owner, c.key, 0) == first; shares != c.shares {
			t.Errorf("%+v: got %v", c, shares)
		}
	}
}

func TestPinsSurviveRestarts(t *testing.T) {
	s := Open(t.TempDir(), "boot")
	dir, outside := pin(t, s, "a", "team", "key", 0), t.TempDir()
	pin(t, s, "b", "team", "key", 0)
	own := func(container string) string { return filepath.Join(FilesOf(dir), TaskDir(container)) }
	check(t, os.Symlink(outside, filepath.Join(own("a"), "planted")))
	s = Open(s.dir, "boot")
	check(t, s.Release("a"))
	check(t, s.Trim(t.Context(), never))
	check(t, s.Sweep(t.Context(), time.Now().Add(2*maxIdle)))
	wantKept(t, "011", own("a"), own("b"), outside)
	check(t, s.Release("b"))
	check(t, s.Sweep(t.Context(), time.Now().Add(maxIdle/2)))
	wantKept(t, "1", dir)
	check(t, s.Sweep(t.Context(), time.Now().Add(2*maxIdle)))
	wantKept(t, "0", dir)
}

func TestLimit(t *testing.T) {
	const mib = 1 << 20
	s := Open(t.TempDir(), "boot")
	s.limit.Bytes = 3 * mib
	old, used, others := pin(t, s, "a", "team", "old", 2*mib), pin(t, s, "b", "team", "used", 2*mib), pin(t, s, "c", "other", "old", 2*mib)
	check(t, s.Release("a"))
	check(t, s.Release("c"))
	check(t, s.Sweep(t.Context(), time.Now()))
	wantKept(t, "011", old, used, others)
	if own, other := s.IdleUse("team"), s.IdleUse("other"); own.Bytes != 0 || other.Bytes < 2*mib {
		t.Errorf("the idle caches have %v and %v", own, other)
	}

	// A cache that is never idle is replaced.
	pin(t, s, "d", "team", "used", 2*mib)
	check(t, s.Sweep(t.Context(), time.Now().Add(measureInterval)))
	next := pin(t, s, "e", "team", "used", 0)
	wantKept(t, "11", used, next)
	check(t, s.Release("b"))
	check(t, s.Release("d"))
	check(t, s.Sweep(t.Context(), time.Now().Add(measureInterval)))
	wantKept(t, "01", used, next)
}

// A job that ends soon after a measurement leaves more than that measurement has found.
func TestEndedJobCountsAtTheNextSweep(t *testing.T) {
	const mib = 1 << 20
	s := Open(t.TempDir(), "boot")
	dir := pin(t, s, "a", "team", "key", 0)
	check(t, s.Sweep(t.Context(), time.Now().Add(-time.Minute)))
	check(t, os.WriteFile(filepath.Join(FilesOf(dir), "package"), make([]byte, mib), 0o600))
	check(t, s.Release("a"))
	check(t, s.Sweep(t.Context(), time.Now()))
	if use := s.IdleUse("team"); use.Bytes < mib {
		t.Errorf("the idle cache has %v", use)
	}
}

func TestTrimBeginsWithTheOldest(t *testing.T) {
	s := Open(t.TempDir(), "boot")
	a, b := pin(t, s, "a", "team", "a", 0), pin(t, s, "b", "team", "b", 0)
	check(t, s.Release("b"))
	check(t, s.Release("a"))
	check(t, s.Trim(t.Context(), func() bool { return len(s.trees) < 2 }))
	wantKept(t, "10", a, b)
}
