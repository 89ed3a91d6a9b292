package tarball

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

func entryOf(kind byte, name, target string) tar.Header {
	return tar.Header{Typeflag: kind, Name: name, Linkname: target, Mode: 0o755, Uid: os.Getuid(), Gid: os.Getgid()}
}

func fileAt(name string) tar.Header        { return entryOf(tar.TypeReg, name, "") }
func dirAt(name string) tar.Header         { return entryOf(tar.TypeDir, name, "") }
func symlinkAt(name, to string) tar.Header { return entryOf(tar.TypeSymlink, name, to) }

// writeLayer unpacks entries as the lowest layer. It returns the last cost that it has admitted, and the paths that exist.
func writeLayer(t *testing.T, limits Limits, entries ...tar.Header) (cost Cost, memory int64, paths []string, err error) {
	dir := t.TempDir()
	err = UnpackLayer(bytes.NewReader(layerOf(t, entries...)), NewBudget(t.Context(), limits), Layer{
		Dir: dir, Uncompressed: io.Discard, Admit: func(disk Cost, bytes int64) error {
			cost, memory = disk, bytes
			return nil
		},
	})
	must(t, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
		if name != dir {
			paths = append(paths, name[len(dir)+1:])
		}
		return err
	}))
	return cost, memory, paths, err
}

// TestParentsAreCharged checks that a layer pays for each directory that it creates, however it names that.
func TestParentsAreCharged(t *testing.T) {
	deep := "a" + strings.Repeat("/d", 30)
	for name, entries := range map[string][]tar.Header{
		"without an entry":       {fileAt(deep + "/f")},
		"behind a link":          {symlinkAt("l", deep), fileAt("l/f")},
		"behind two links":       {symlinkAt("s/l", "../m/x"), symlinkAt("m", "/"+deep), dirAt("s/l/y/z")},
		"behind a copied link":   {symlinkAt("l", deep), entryOf(tar.TypeLink, "m", "l"), fileAt("m/f")},
		"behind a link upwards":  {symlinkAt("l", "../../missing/../"+deep), fileAt("l/f")},
		"of a link behind links": {symlinkAt("l", "."), symlinkAt("l/l/m", deep), fileAt("m/f")},
	} {
		if cost, _, paths, err := writeLayer(t, Limits{}, entries...); err != nil || cost.Files != int64(len(paths)) {
			t.Errorf("%s: %v; %d files were charged, and %d written", name, err, cost.Files, len(paths))
		}
		if _, _, paths, err := writeLayer(t, Limits{Entries: 20}, entries...); !errors.Is(err, errs.Exhausted) || len(paths) > 20 {
			t.Errorf("%s: with a limit of 20 files: %v, and %d were written", name, err, len(paths))
		}
	}
}

func TestEntriesBehindLinks(t *testing.T) {
	_, _, paths, err := writeLayer(t, Limits{}, symlinkAt("bin", "usr/bin"), dirAt("usr/bin"), fileAt("bin/sh"), dirAt("./bin/sub/"),
		entryOf(tar.TypeLink, "/bin/ash", "bin/sh"), fileAt("bin/gone"), fileAt("bin/.wh.gone"), symlinkAt("l", "bin"), dirAt("l"))
	want := []string{"bin", "l", "usr", "usr/bin", "usr/bin/ash", "usr/bin/sh", "usr/bin/sub"}
	if err != nil || !slices.Equal(paths, want) {
		t.Errorf("got %q, %v; want %q", paths, err, want)
	}

	// containerd keeps the real path of each entry in memory.
	long := strings.Repeat(strings.Repeat("x", 200)+"/", 15)
	files := slices.Repeat([]tar.Header{fileAt("l/f")}, 20)
	_, memory, _, err := writeLayer(t, Limits{}, append([]tar.Header{symlinkAt("l", long)}, files...)...)
	if want := int64(2*imageBuffer + 20*len(long)); err != nil || memory < want {
		t.Errorf("got %v, and %d bytes of memory; want at least %d", err, memory, want)
	}
}

// TestCostlyPaths checks the layers whose paths would take long to resolve.
func TestCostlyPaths(t *testing.T) {
	var chain []tar.Header
	for i := range 50 {
		chain = append(chain, symlinkAt(fmt.Sprint("l", i), fmt.Sprint("l", i+1)))
	}
	link := symlinkAt("x", "y")
	for name, c := range map[string]struct {
		entries []tar.Header
		want    error
	}{
		"a link replaces a directory":  {[]tar.Header{dirAt("y"), dirAt("x"), link}, errs.Invalid},
		"a link replaces its parent":   {[]tar.Header{dirAt("y/d"), dirAt("x/d"), link}, errs.Invalid},
		"a file and then a link do":    {[]tar.Header{dirAt("y"), dirAt("x"), fileAt("x"), link}, errs.Invalid},
		"a whiteout and a link do":     {[]tar.Header{dirAt("y"), dirAt("x"), fileAt(".wh.x"), link}, errs.Invalid},
		"a copy of a link does":        {[]tar.Header{dirAt("y"), dirAt("z"), link, entryOf(tar.TypeLink, "z", "x")}, errs.Invalid},
		"a link does, by another name": {[]tar.Header{dirAt("y"), symlinkAt("l", "."), dirAt("l/x"), link}, errs.Invalid},
		"a long chain":                 {append(slices.Clone(chain), fileAt("l0/f")), errs.Invalid},
		"a hard link through a chain":  {append(slices.Clone(chain), fileAt("l50/f"), entryOf(tar.TypeLink, "h", "l0/f")), errs.Invalid},
		"a file as a parent":           {[]tar.Header{fileAt("f"), fileAt("f/g")}, errs.Invalid},
		"a very deep path":             {[]tar.Header{fileAt(strings.Repeat("d/", 1900) + "f")}, errs.Exhausted},
	} {
		if _, _, _, err := writeLayer(t, Limits{}, c.entries...); !errors.Is(err, c.want) {
			t.Errorf("%s: got %.200v, want %v", name, err, c.want)
		}
	}
}

// TestCancelWithinEntry cancels where containerd does not look at the context. It must not reach the layer any more.
func TestCancelWithinEntry(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dir := t.TempDir()
	err := UnpackLayer(bytes.NewReader(layerOf(t, dirAt("d"))), NewBudget(ctx, Limits{}), Layer{
		Dir: dir, Uncompressed: io.Discard, Admit: func(disk Cost, _ int64) error {
			if disk.Files > 0 {
				cancel()
				testenv.Until(t, "the directory is out of reach", func() bool { _, err := os.Stat(dir); return err != nil })
			}
			return nil
		},
	})
	if left, readErr := os.ReadDir(dir); !errors.Is(err, context.Canceled) || readErr != nil || len(left) > 0 {
		t.Errorf("got %v, and the directory has %v, %v", err, left, readErr)
	}
}

// writeOnto unpacks entries into a new directory, as the layer above some others.
func writeOnto(t *testing.T, lower []string, entries ...tar.Header) (dir string, cost Cost, err error) {
	dir = t.TempDir()
	err = UnpackLayer(bytes.NewReader(layerOf(t, entries...)), NewBudget(t.Context(), Limits{}), Layer{
		Dir: dir, Lower: lower, AwaitLower: func() error { return nil }, Uncompressed: io.Discard, Admit: func(disk Cost, _ int64) error {
			cost = disk
			return nil
		},
	})
	return dir, cost, err
}

// TestSymlinksOfLowerLayersAreCharged unpacks a small layer whose missing directories lead through long chains of links below it.
func TestSymlinksOfLowerLayersAreCharged(t *testing.T) {
	deep := strings.Repeat("d/", 100)
	links, files := []tar.Header{symlinkAt("top", deep+"l0")}, []tar.Header(nil)
	for i := range 38 {
		links = append(links, symlinkAt(fmt.Sprint(deep, "l", i), fmt.Sprint("l", i+1)))
	}
	for i := range 100 {
		files = append(files, fileAt(fmt.Sprint("top/", i, "/f")))
	}
	lower, _, err := writeOnto(t, nil, links...)
	must(t, err)
	if _, _, err := writeOnto(t, []string{lower}, files...); !errors.Is(err, errs.Exhausted) {
		t.Errorf("got %.200v, want errs.Exhausted", err)
	}
}

// TestMissingParentsComeFromBelow checks which directory of the lower layers is the model for one without an entry.
func TestMissingParentsComeFromBelow(t *testing.T) {
	withMode := func(name string, mode int64) tar.Header {
		h := dirAt(name)
		h.Mode = mode
		return h
	}
	outside, marked := t.TempDir(), withMode("usr/bin", 0o2750)
	must(t, os.Chmod(outside, 0o700))
	marked.PAXRecords = map[string]string{"SCHILY.xattr.user.mark": strings.Repeat("x", 1000)}
	base, _, err := writeOnto(t, nil, marked, symlinkAt("bin", "/usr/bin"), symlinkAt("out", outside), symlinkAt("loop", "loop"),
		withMode("changed", 0o700), withMode("replaced", 0o700), withMode("replaced/sub", 0o700))
	must(t, err)
	middle, _, err := writeOnto(t, []string{base}, withMode("changed", 0o770), fileAt("replaced"))
	must(t, err)
	for name, want := range map[string]fs.FileMode{
		"usr/bin": 0o750 | fs.ModeSetgid, "bin": 0o750 | fs.ModeSetgid, "changed": 0o770,
		"new": 0o755, "out": 0o755, "loop": 0o755, "replaced": 0o755, "replaced/sub": 0o755,
	} {
		dir, cost, err := writeOnto(t, []string{middle, base}, fileAt(name+"/f"), fileAt("last"))
		must(t, err)
		if info, err := os.Lstat(dir + "/" + name); err != nil || info.Mode() != fs.ModeDir|want {
			t.Errorf("%s: got %+v, %v; want the mode %v", name, info, err, want)
		}
		original, _ := unix.Getxattr(base+"/usr/bin", "user.mark", nil) // some file systems have none
		copied, _ := unix.Getxattr(dir+"/"+name, "user.mark", nil)
		if name == "bin" && (copied != original || cost.Bytes < cost.Files*entryBytes+int64(copied)) {
			t.Errorf("the attribute has %d of %d bytes, and the layer has cost %+v", copied, original, cost)
		}
	}
}
