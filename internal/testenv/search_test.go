package testenv

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// tree returns a directory with the files a/file, b/file and c/file.
func tree(t *testing.T) string {
	root := t.TempDir()
	for _, dir := range []string{"a", "b", "c"} {
		if err := errors.Join(os.Mkdir(root+"/"+dir, 0o700), os.WriteFile(root+"/"+dir+"/file", []byte(dir), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestFind(t *testing.T) {
	for _, tc := range []struct {
		name, below, expression string
		want                    string // "error" if the command must fail
	}{
		{"a match", "", "-path '*/b/*' -exec cat {} +", "b"},
		{"no match", "", "-name other", ""},
		// Each directory is removed before find enters it. find by itself fails for that.
		{"directories vanish", "", `-name '[ac]' -exec rm -r {} \; -o -name file -exec cat {} +`, "b"},
		{"no root", "/missing", "-name file", "error"},
		{"a wrong expression", "", "-nosuch file", "error"},
		{"no program", "", `-name file -exec no-such-program {} \;`, "error"},
	} {
		out, err := exec.Command("sh", "-ec", Find(tree(t)+tc.below, tc.expression)).Output()
		got := string(out)
		if err != nil {
			got = "error"
		}
		if got != tc.want {
			t.Errorf("%s: got %q (%v), want %q", tc.name, got, err, tc.want)
		}
	}
}

// failures counts the failures of a test.
type failures struct {
	testing.TB
	count int
}

func (f *failures) Errorf(string, ...any) { f.count++ }

func TestFiles(t *testing.T) {
	root, seen := tree(t), ""
	Files(t, root, func(_ string, content []byte) {
		seen += string(content)
		if err := os.RemoveAll(filepath.Join(root, "b")); err != nil {
			t.Fatal(err)
		}
	})
	if seen != "ac" {
		t.Errorf("got the files %q, want a and c", seen)
	}
	for _, blind := range []string{root + "/missing", t.TempDir()} {
		f := &failures{TB: t}
		Files(f, blind, func(string, []byte) {})
		if f.count == 0 {
			t.Errorf("a search of %s passed", blind)
		}
	}
}

func TestProcesses(t *testing.T) {
	if got := Processes(os.Args...); !slices.Contains(got, os.Getpid()) {
		t.Errorf("got %v, which lacks this process", got)
	}
	if got := Processes(os.Args[0], t.TempDir()); len(got) > 0 {
		t.Errorf("got %v, want no process", got)
	}
}
