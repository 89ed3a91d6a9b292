package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"mezzo/agent/workdir"
	"os"
	"path/filepath"
	"time"
)

// Collected is the result of a collection.
type Collected struct {
	Removed int // sandboxes that were removed
	Failed  int
	Pending int           // sandboxes that are not used, but not old enough
	Oldest  time.Duration // age of the oldest pending one
}

// Collect removes the sandboxes below workDir that are not in inUse, by path, and that were last changed
// longer than maxAge ago. It also removes the directories above that become empty.
//
// Errors: one for each sandbox that could not be removed. The others are removed.
func Collect(workDir string, inUse map[string]bool, maxAge time.Duration, now time.Time) (c Collected, err error) {
	root, err := os.OpenRoot(workDir)
	if err != nil {
		return c, fmt.Errorf("collect sandboxes: %w", err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	var runs []string
	for _, pattern := range []string{"slaves/*/frameworks/*/executors/*/runs/*", workdir.Nested("*"), workdir.Standalone("*")} {
		some, err := fs.Glob(root.FS(), pattern)
		if err != nil {
			return c, fmt.Errorf("collect sandboxes: %w", err)
		}
		runs = append(runs, some...)
	}
	var problems []error
	for _, run := range runs {
		info, err := root.Lstat(run)
		if err != nil || !info.IsDir() { // it was removed meanwhile, or is the link to the latest
			continue
		}
		if inUse[filepath.Join(workDir, run)] {
			continue
		}
		if age := now.Sub(changed(root, run, info)); age <= maxAge {
			c.Pending++
			c.Oldest = max(c.Oldest, age)
			continue
		}
		if err := root.RemoveAll(run); err != nil {
			c.Failed++
			problems = append(problems, err)
			continue
		}
		c.Removed++
		prune(root, run)
	}
	return c, errors.Join(problems...)
}

// changed returns when a sandbox was last changed, judged by its own directory and its output files.
func changed(root *os.Root, run string, info fs.FileInfo) time.Time {
	at := info.ModTime()
	for _, name := range []string{"stdout", "stderr", "tasks"} {
		if f, err := root.Lstat(filepath.Join(run, name)); err == nil && f.ModTime().After(at) {
			at = f.ModTime()
		}
	}
	return at
}

// prune removes the link to a run that was removed, and the directories of its executor and framework if
// they are empty.
func prune(root *os.Root, run string) {
	runs := filepath.Dir(run)
	if to, err := root.Readlink(filepath.Join(runs, workdir.Latest)); err == nil && to == filepath.Base(run) {
		_ = root.Remove(filepath.Join(runs, workdir.Latest)) // a new run makes another one
	}
	for dir := runs; dir != "slaves" && dir != "."; dir = filepath.Dir(dir) {
		if root.Remove(dir) != nil {
			return
		}
	}
}
