package bundles

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/internal/bundle"
)

// masters gives ann a bundle for each digest. Its only file has the digest as its content.
type masters struct {
	downloads int
	failure   error // is returned after the download
}

func (m *masters) ReadBundle(_ context.Context, owner string, d digest.Digest, read func(io.Reader) error) error {
	if owner != "ann" {
		return errs.NotFound
	}
	m.downloads++
	var archive bytes.Buffer
	a, err := bundle.PackContent([]byte(d), 0o600)
	return errors.Join(err, a.Write(&archive), read(&archive), m.failure)
}

func TestCache(t *testing.T) {
	dir, source, d := t.TempDir(), &masters{failure: errs.Corrupt}, digest.FromString("a")
	c := New(dir, source, nil)
	pin := func(container, owner string, want error) string {
		t.Helper()
		files, err := c.Pin(t.Context(), container, owner, d)
		if !errors.Is(err, want) {
			t.Fatalf("%s of %s: %v, want %v", container, owner, err, want)
		}
		return files
	}
	release := func(container string, wantKept bool, files string) {
		t.Helper()
		err := c.Release(container)
		if content, _ := os.ReadFile(filepath.Join(files, "file")); err != nil || (string(content) == d.String()) != wantKept {
			t.Fatalf("after the release of %s the file has %q, %v", container, content, err)
		}
	}

	pin("c1", "ann", errs.Corrupt)
	source.failure = nil
	files := pin("c1", "ann", nil)
	release("c1", true, files) // there is room for it
	pin("c2", "ann", nil)
	pin("c3", "ann", nil)
	pin("c4", "bob", errs.NotFound)
	if source.downloads != 2 {
		t.Errorf("%d downloads, want the damaged one and one more", source.downloads)
	}

	// The tree is now too large to be kept without a pin, and the agent restarts.
	if err := os.WriteFile(filepath.Join(files, "../size"), []byte("1000000000"), 0o600); err != nil {
		t.Fatal(err)
	}
	c = New(dir, source, nil)
	release("c4", true, files)
	release("c2", true, files)
	release("c3", false, files)
	if left, _ := filepath.Glob(dir + "/*/*"); len(left) > 0 {
		t.Errorf("left: %q", left)
	}
}

func TestTrimSparesPinnedTrees(t *testing.T) {
	c := New(t.TempDir(), &masters{}, nil)
	running, err1 := c.Pin(t.Context(), "running", "ann", digest.FromString("a"))
	ended, err2 := c.Pin(t.Context(), "ended", "ann", digest.FromString("b"))
	if err := errors.Join(err1, err2, c.Release("ended"), c.Trim(t.Context(), func() bool { return false })); err != nil {
		t.Fatal(err)
	}
	for files, want := range map[string]error{running: nil, ended: os.ErrNotExist} {
		if _, err := os.Stat(files); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// TestReleaseOfKnownTree checks that the elements of an array don't each look at all unused trees. It plants a tree without a size,
// which such a look removes.
func TestReleaseOfKnownTree(t *testing.T) {
	dir := t.TempDir()
	c := New(dir, &masters{}, nil)
	run := func(content string) (looked bool) {
		planted := filepath.Join(dir, "trees", "planted")
		_, err := c.Pin(t.Context(), "c", "ann", digest.FromString(content))
		if err := errors.Join(err, os.MkdirAll(planted, 0o700), c.Release("c")); err != nil {
			t.Fatal(err)
		}
		_, err = os.Stat(planted)
		return err != nil
	}
	if first, again, other := run("a"), run("a"), run("b"); !first || again || !other {
		t.Errorf("the releases have looked: %t, %t, %t; want true, false, true", first, again, other)
	}
}
