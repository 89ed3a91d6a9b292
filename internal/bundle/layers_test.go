package bundle

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestLayersKeepTimes(t *testing.T) {
	dir := tree(t, `mkdir d; touch -d '2001-02-03 04:05:06.123456789' d/a; touch -d @0 d.txt; touch -d 2002-01-01 d`)
	var archive bytes.Buffer
	to := t.TempDir()
	if err := must(must(ScanProject(dir, ProjectOptions{})).Layers(1))[0].Write(&archive); err != nil {
		t.Fatal(err)
	}
	if err := Unpack(&archive, to, Readable); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"d", "d/a", "d.txt"} {
		got, want := must(os.Stat(filepath.Join(to, name))).ModTime(), must(os.Stat(filepath.Join(dir, name))).ModTime()
		if got.Sub(want).Abs() > time.Nanosecond {
			t.Errorf("%s has the time %v, want %v", name, got, want)
		}
	}
}

// TestFilesWithoutTimesGetOne covers the uploads of earlier clients. Python's zipfile refuses a time before 1980.
func TestFilesWithoutTimesGetOne(t *testing.T) {
	var archive bytes.Buffer
	to := t.TempDir()
	if err := must(Pack(tree(t, "touch $(seq 100 300)"), Options{})).Write(&archive); err != nil {
		t.Fatal(err)
	}
	if err := Unpack(&archive, to, Readable); err != nil {
		t.Fatal(err)
	}
	if first, last := must(os.Stat(to+"/100")).ModTime(), must(os.Stat(to+"/300")).ModTime(); !first.Equal(last) || first.Year() < 1980 {
		t.Errorf("got %v and %v", first, last)
	}
}

func TestEditChangesFewLayers(t *testing.T) {
	const limit = 64
	a := &Archive{entries: map[string]entry{}}
	put := func(name string, size int) {
		a.entries[name] = entry{mode: 0o644, size: int64(size), content: make([]byte, size), modified: time.Unix(1, 1)}
	}
	for i := range 2000 {
		put(fmt.Sprintf("d%d/f%d.py", i/100, i), 100+i*37%5000)
	}
	put("d10/model.bin", 4<<20)
	before := must(a.Layers(limit))
	for _, edit := range []struct {
		name string
		do   func()
	}{
		{"a file grows", func() { put("d3/f333.py", 9000) }},
		{"a new first file", func() { put("a.py", 2000) }},
		{"a removal", func() { delete(a.entries, "d15/f1500.py") }},
		{"a neighbour of the large file", func() { put("d10/f1099.py", 1) }},
	} {
		edit.do()
		after := must(a.Layers(limit))
		var sent, all int64
		var names []string
		for _, l := range after {
			all, names = all+l.Size, append(names, l.names...)
			if !slices.ContainsFunc(before, func(old *Layer) bool { return old.Digest == l.Digest }) {
				sent += l.Size
			}
		}
		if sent == 0 || sent > all/20 || len(after) > limit || len(names) != len(a.entries) || !slices.IsSortedFunc(names, compareAsWalked) {
			t.Errorf("%s: %d of %d bytes are new, in %d layers with %d entries", edit.name, sent, all, len(after), len(names))
		}
		before = after
	}
}
