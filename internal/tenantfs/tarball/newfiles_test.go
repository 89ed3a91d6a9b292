package tarball

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"strings"
	"testing"
)

// TestFilesInNewDirectory checks the rules of Extract for the files that get their names at once: a second entry replaces the first, no
// write follows a symlink, a hole at the end counts, and an error leaves no part of a file.
func TestFilesInNewDirectory(t *testing.T) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	must(t, w.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: "d/link", Linkname: "kept"}))
	hole := "data" + strings.Repeat("\x00", 3*chunkBytes)
	for _, f := range [][2]string{{"kept", "old"}, {"twice", "1"}, {"twice", "2"}, {"link", "new"}, {"hole", hole}, {"cut", "abcd"}} {
		must(t, w.WriteHeader(&tar.Header{Name: "d/" + f[0], Mode: 0o644, Size: int64(len(f[1]))}))
		_, err := w.Write([]byte(f[1]))
		must(t, err)
	}
	archive.Truncate(archive.Len() - 1)
	root := openRoot(t, t.TempDir())
	if err := Extract(&archive, root, Options{}); !errors.Is(err, ErrCutOff) {
		t.Errorf("got the error %v", err)
	}
	want := map[string]string{"kept": "old", "twice": "2", "link": "new", "hole": hole}
	for name, content := range want {
		if got, err := root.ReadFile("d/" + name); string(got) != content {
			t.Errorf("%s has %d bytes, %.10q, %v; want %.10q", name, len(got), got, err, content)
		}
	}
	if all, err := fs.ReadDir(root.FS(), "d"); len(all) != len(want) {
		t.Errorf("the directory has %v, %v", all, err)
	}
}
