package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"mezzo/agent/workdir"
)

// Collected summarizes one call of Collect.
type Collected struct {
	Removed int           // sandboxes that were removed
	Failed  int           // sandboxes that could not be removed
	Pending int           // unused sandboxes that are not yet old enough to remove
	Oldest  time.Duration // age of the oldest pending one
}

// Collect garbage-collects the sandboxes below workDir. It removes those that were last modified
// more than maxAge ago and whose full path is not in inUse, along with parent directories that
// become empty.
//
// Errors: one for each sandbox that could not be removed, joined. A failure does not stop the
// collection.
func Collect(workDir string, inUse map[string]bool, maxAge time.Duration, now time.Time) (c Collected, err error) {
	root, err := os.OpenRoot(workDir)
	if err != nil {
		return c, fmt.Errorf("collect sandboxes: %w", err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	var runs []string // all sandboxes, relative to workDir: of executors, nested and standalone containers
	for _, pattern := range []string{"slaves/*/frameworks/*/executors/*/runs/*", workdir.Nested("*"), workdir.Standalone("*")} {
		matches, err := fs.Glob(root.FS(), pattern)
		if err != nil {
			return c, fmt.Errorf("collect sandboxes: %w", err)
		}
		runs = append(runs, matches...)
	}
	var problems []error
	for _, run := range runs {
		info, err := root.Lstat(run)
		if err != nil || !info.IsDir() { // removed since the glob, or the "latest" symlink
			continue
		}
		if inUse[filepath.Join(workDir, run)] {
			continue
		}
		if age := now.Sub(lastModified(root, run, info)); age <= maxAge {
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

// lastModified returns the latest modification time of the sandbox directory run and of its entries
// stdout, stderr and tasks. It does not look at other files.
func lastModified(root *os.Root, run string, info fs.FileInfo) time.Time {
	latest := info.ModTime()
	for _, name := range []string{"stdout", "stderr", "tasks"} {
		if f, err := root.Lstat(filepath.Join(run, name)); err == nil && f.ModTime().After(latest) {
			latest = f.ModTime()
		}
	}
	return latest
}

// prune cleans up after the sandbox run has been removed. It removes the "latest" symlink if that
// points to run, and then the empty parent directories.
func prune(root *os.Root, run string) {
	runs := filepath.Dir(run)
	if to, err := root.Readlink(filepath.Join(runs, workdir.Latest)); err == nil && to == filepath.Base(run) {
		_ = root.Remove(filepath.Join(runs, workdir.Latest)) // the next run recreates it
	}
	for dir := runs; dir != "slaves" && dir != "."; dir = filepath.Dir(dir) {
		if root.Remove(dir) != nil { // usually because dir is not empty
			return
		}
	}
}
