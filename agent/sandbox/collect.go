package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"mezzo/agent/workdir"
	"mezzo/internal/tenantfs"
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
	var sandboxes []string // relative to workDir; the first pattern matches those of executors
	for _, pattern := range []string{"slaves/*/frameworks/*/executors/*/runs/*", workdir.Nested("*"), workdir.Standalone("*")} {
		matches, err := fs.Glob(root.FS(), pattern)
		if err != nil {
			return c, fmt.Errorf("collect sandboxes: %w", err)
		}
		sandboxes = append(sandboxes, matches...)
	}
	var problems []error
	for _, sandbox := range sandboxes {
		info, err := root.Lstat(sandbox)
		if err != nil || !info.IsDir() { // removed since the glob, or the "latest" symlink
			continue
		}
		if inUse[filepath.Join(workDir, sandbox)] {
			continue
		}
		if age := now.Sub(lastModified(root, sandbox, info)); age <= maxAge {
			c.Pending++
			c.Oldest = max(c.Oldest, age)
			continue
		}
		if err := tenantfs.RemoveAllIn(root, sandbox); err != nil {
			c.Failed++
			problems = append(problems, err)
			continue
		}
		c.Removed++
		prune(root, sandbox)
	}
	return c, errors.Join(problems...)
}

// lastModified returns the latest modification time of a sandbox directory, which info describes,
// and of its entries "stdout", "stderr" and "tasks". It does not look at other files.
func lastModified(root *os.Root, sandbox string, info fs.FileInfo) time.Time {
	latest := modTime(info)
	for _, name := range []string{"stdout", "stderr", "tasks"} {
		if f, err := root.Lstat(filepath.Join(sandbox, name)); err == nil && modTime(f).After(latest) {
			latest = modTime(f)
		}
	}
	return latest
}

// modTime returns when a file was modified. A task could set that time to the future to keep its sandbox
// for ever, but it can't set the time at which the inode changed.
func modTime(info fs.FileInfo) time.Time {
	changed := time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
	if changed.Before(info.ModTime()) {
		return changed
	}
	return info.ModTime()
}

// parents keeps prune from removing a directory in which a sandbox is about to be created. Those who
// create one hold it for reading.
var parents sync.RWMutex

// prune cleans up after the removal of a sandbox. It removes the "latest" symlink if that points to
// the sandbox, and then the empty parent directories.
func prune(root *os.Root, sandbox string) {
	parents.Lock()
	defer parents.Unlock()
	parent := filepath.Dir(sandbox)
	if to, err := root.Readlink(filepath.Join(parent, workdir.Latest)); err == nil && to == filepath.Base(sandbox) {
		_ = root.Remove(filepath.Join(parent, workdir.Latest)) // the executor's next run recreates it
	}
	for dir := parent; dir != "slaves" && dir != "."; dir = filepath.Dir(dir) {
		if root.Remove(dir) != nil { // usually because dir is not empty
			return
		}
	}
}
