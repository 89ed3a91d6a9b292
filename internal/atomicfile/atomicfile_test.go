package atomicfile

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/renameio/v2"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantEntries(t *testing.T, dir string, want int) {
	t.Helper()
	if got, err := os.ReadDir(dir); err != nil || len(got) != want {
		t.Errorf("the directory has %v, %v; want %d entries", got, err, want)
	}
}

// TestWrite checks content and mode, and that a failed write leaves nothing behind.
func TestWrite(t *testing.T) {
	for _, write := range []func(string, []byte, fs.FileMode) error{Write, WriteUnsynced} {
		dir := t.TempDir()
		path := filepath.Join(dir, "key")
		must(t, write(path, []byte("public"), 0o644))
		must(t, write(path, []byte("new"), 0o600))
		info, err := os.Stat(path)
		must(t, err)
		if got, _ := os.ReadFile(path); string(got) != "new" || info.Mode() != 0o600 {
			t.Errorf("got %q with mode %v, want the new content and mode", got, info.Mode())
		}
		must(t, os.Mkdir(dir+"/dir", 0o700))
		if write(dir+"/dir", nil, 0o600) == nil {
			t.Error("a directory was replaced")
		}
		wantEntries(t, dir, 2)
	}
}

// TestLeftovers checks that the files of killed writers are removed, and no others.
func TestLeftovers(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "key")
	must(t, os.WriteFile(dir+"/.key20260101", nil, 0o600))
	f, err := renameio.TempFile(dir, path)
	must(t, err)
	must(t, f.Close())
	must(t, Write(path, nil, 0o600))
	wantEntries(t, dir, 2)

	must(t, os.WriteFile(tempName(path, ""), nil, 0o600))
	must(t, Symlink("target", path))
	wantEntries(t, dir, 2)

	must(t, os.WriteFile(tempName(path, ""), nil, 0o600))
	must(t, Remove(path))
	wantEntries(t, dir, 1)
}
