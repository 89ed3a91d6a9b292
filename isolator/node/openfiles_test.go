package node_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/isolator/node"
)

func TestOpenFiles(t *testing.T) {
	root := t.TempDir()
	files := node.NewOpenFiles(root)
	for _, want := range []string{"short", strings.Repeat("long", 5000), ""} {
		if err := os.WriteFile(filepath.Join(root, "stat"), []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := fs.ReadFile(files, "stat"); string(got) != want || err != nil {
			t.Errorf("got %d bytes, %v; want %d", len(got), err, len(want))
		}
	}
	if _, err := fs.ReadFile(files, "pressure/cpu"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: got %v, want %v", err, fs.ErrNotExist)
	}
}
