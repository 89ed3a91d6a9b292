package seed

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// tree returns a directory with the files, each given as name=content.
func tree(t *testing.T, files string) *os.Root {
	t.Helper()
	content := fstest.MapFS{}
	for f := range strings.FieldsSeq(files) {
		name, text, _ := strings.Cut(f, "=")
		content[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	if err := errors.Join(err, os.CopyFS(dir, content), os.Chmod(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	return root
}

// TestFill starts from the states that a crash or a task can leave in a volume.
func TestFill(t *testing.T) {
	image := tree(t, "a=image d/b=image")
	for before, want := range map[string]string{
		"":                                "a=image d/b=image",
		"lost+found/x=":                   "a=image d/b=image lost+found/x=",
		".mezzo-copying/a=ima":            "a=image d/b=image",
		"a=image .mezzo-copied/d/b=image": "a=image d/b=image",
		"a=task .mezzo-copied/a=image":    "a=task",
		"data=task":                       "data=task",
	} {
		volume := tree(t, before)
		wanted, err := Wanted(volume, uint32(os.Getuid()), uint32(os.Getgid()))
		if wanted {
			err = Fill(t.Context(), volume, image.Name())
		}
		var got []string
		err = errors.Join(err, fs.WalkDir(volume.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
			if text, err := volume.ReadFile(name); err == nil {
				got = append(got, name+"="+string(text))
			}
			return err
		}))
		if err != nil || strings.Join(got, " ") != want || exists(volume, copied) {
			t.Errorf("from %q: %q, %v; want %q", before, got, err, want)
		}
	}
}

// TestPlantedLink checks that a task can't make Fill move the host's files into its volume.
func TestPlantedLink(t *testing.T) {
	volume, host := tree(t, ""), tree(t, "secret=x")
	if err := volume.Symlink(host.Name(), copied); err != nil {
		t.Fatal(err)
	}
	if err := Fill(t.Context(), volume, tree(t, "a=image").Name()); err == nil || !exists(host, "secret") {
		t.Errorf("Fill returned %v; want an error, and the host's file in its place", err)
	}
}
