package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// describeTree returns the name, mode, time and content of everything in dir.
func describeTree(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			content, _ := os.ReadFile(path) // a directory has none
			fmt.Fprintf(&all, "%s %v %v %q\n", path, info.Mode(), info.ModTime(), content)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

// TestWorkDirOfDevelopmentBuild checks that each command that would write to a work_dir without the mark of the format
// refuses it, and changes nothing. The files have the names that such builds used.
func TestWorkDirOfDevelopmentBuild(t *testing.T) {
	for _, row := range []struct{ line, file string }{
		{"master --insecure --port=0 --work_dir=", "log/0000000000000001.seg"},
		{"master --port=0 --work_dir=", "meta/tasks.db"}, // it would share the directory with that agent
		{"agent --insecure --master=127.0.0.1:1 --port=0 --work_dir=", "meta/tasks.db"},
		{"agent --insecure --master=127.0.0.1:1 --recover=moved --work_dir=", "meta/identity.json"},
		{"local --agents=0 --port=0 --work_dir=", "master/log/0000000000000001.seg"},
		{"admin replog recover --dir=", "log/0000000000000001.seg"},
		{"admin replog initialize --dir=", "log/0000000000000001.seg"},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, row.file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
			t.Fatal(err)
		}
		before := describeTree(t, dir)
		code, _, stderr := runMezzo(t, strings.Fields(row.line+dir)...)
		if code != 1 || !strings.Contains(stderr, "development build") || !strings.Contains(stderr, "move the directory away") {
			t.Errorf("mezzo %s: exit code %d, and\n%s", row.line, code, stderr)
		}
		if after := describeTree(t, dir); after != before {
			t.Errorf("mezzo %s: the directory was\n%sand is now\n%s", row.line, before, after)
		}
	}
}
