package tenantfs

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// TestSize checks that Size counts hard links once, does not follow symlinks, ignores the holes in
// sparse files, and returns zero for a missing directory.
func TestSize(t *testing.T) {
	dir := t.TempDir()
	empty, err := Size(dir)
	if err != nil {
		t.Fatal(err)
	}
	write := func(name string, n int) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, n), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	outside := filepath.Join(t.TempDir(), "outside")
	if err := os.WriteFile(outside, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "sub"), 0o700); err != nil {
		t.Fatal(err)
	}
	write("a", 1<<20)
	write("sub/b", 2<<20)
	if err := os.Link(filepath.Join(dir, "a"), filepath.Join(dir, "hardlink")); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(outside, filepath.Join(dir, "symlink")); err != nil {
		t.Fatal(err)
	}
	// The five inodes are dir itself, "sub", "a" (shared with "hardlink"), "sub/b" and "symlink". The
	// two files hold 3 MiB; the others may add up to 64 KiB.
	got, err := Size(dir)
	if added := got.Bytes - empty.Bytes; err != nil || added < 3<<20 || added > 3<<20+64<<10 || got.Files != 5 {
		t.Errorf("Size = %v (%v when empty), %v; want 3 MiB more, in 5 inodes", got, empty, err)
	}
	sparse, err := os.Create(filepath.Join(dir, "sparse"))
	if err != nil {
		t.Fatal(err)
	}
	defer sparse.Close()
	if err := sparse.Truncate(1 << 40); err != nil {
		t.Fatal(err)
	}
	if got, err := Size(dir); err != nil || got.Bytes > 4<<20 {
		t.Errorf("Size with a sparse file = %v, %v; want at most 4 MiB", got, err)
	}
	if got, err := Size(filepath.Join(dir, "none")); got != (Use{}) || err != nil {
		t.Errorf("Size of a missing directory = %v, %v; want zero", got, err)
	}
}

// TestSizeOfDeepTree checks that Size counts all branches of a tree whose paths exceed PATH_MAX.
func TestSizeOfDeepTree(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	const depth = 100 // a path of 5100 bytes, with more directories than a walk keeps open (maxOpenLevels)
	chain := strings.Repeat(strings.Repeat("x", 50)+"/", depth)
	for _, dir := range []string{chain + "a/" + chain, chain + "b/" + chain} {
		if err := errors.Join(root.MkdirAll(dir, 0o700), root.WriteFile(dir+"data", make([]byte, 4<<20), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	// There are three chains, one shared and one in each branch, plus the root, "a", "b" and two files.
	if got, err := Size(root.Name()); err != nil || got.Bytes < 8<<20 || got.Files != 3*depth+5 {
		t.Errorf("Size = %v, %.100v; want at least 8 MiB in %d inodes", got, err, 3*depth+5)
	}
}

// watched is a context that shows what its caller does: a walk calls Err, and a caller that waits calls Done.
type watched struct {
	context.Context
	walks, waits func()
}

func (c watched) Err() error {
	c.walks()
	return nil
}

func (c watched) Done() <-chan struct{} {
	c.waits()
	return nil
}

// A walk takes memory for each directory, and a tenant can mount one huge volume in hundreds of tasks.
func TestMeasurementsShareAWalk(t *testing.T) {
	const callers = 20
	dir := t.TempDir()
	var all sync.WaitGroup
	walking, resume := make(chan struct{}), make(chan struct{})
	block := sync.OnceFunc(func() {
		close(walking)
		<-resume
	})
	all.Go(func() { _ = Measure(watched{t.Context(), block, func() {}}, dir, new(Use)) })
	<-walking

	var arrived sync.WaitGroup
	var walks atomic.Int32
	for range callers {
		arrived.Add(1)
		arrive := sync.OnceFunc(arrived.Done)
		walk := sync.OnceFunc(func() {
			walks.Add(1)
			arrive()
		})
		all.Go(func() {
			var use Use
			if err := Measure(watched{t.Context(), walk, arrive}, dir, &use); err != nil || use.Files != 1 {
				t.Errorf("a caller got %+v and the error %v, want one file", use, err)
			}
		})
	}
	arrived.Wait()

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if Measure(canceled, dir, new(Use)) == nil {
		t.Error("a canceled measurement has succeeded")
	}
	if _, err := Size(t.TempDir()); err != nil { // another tree must not wait
		t.Error(err)
	}
	close(resume)
	all.Wait()
	// Zero walks would mean that the callers got a stale result, from a walk that began before their calls.
	if n := walks.Load(); n != 1 {
		t.Errorf("%d callers have caused %d walks, want 1", callers, n)
	}
}
