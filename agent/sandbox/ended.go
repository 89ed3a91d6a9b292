package sandbox

// This file has what the disk stores about unused sandboxes: their tenants, and when they ended. It also lists and removes them.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/workdir"
)

// principalAttribute is the extended attribute of a framework's directory that names its principal. No task can reach that directory.
const principalAttribute = "user.mezzo.principal"

// frameworkDir returns the directory of the framework that has a sandbox, or "". Both are relative to the work_dir.
func frameworkDir(sandbox string) string {
	if parts := strings.Split(sandbox, "/"); parts[0] == "slaves" {
		return filepath.Join(parts[:4]...)
	}
	return ""
}

// NotePrincipal records a framework's principal, so that the Collector can group sandboxes by tenant. If the file system can't store
// that, the framework counts as a tenant of its own.
func NotePrincipal(workDir string, r workdir.Run, principal string) {
	_ = unix.Setxattr(filepath.Join(workDir, frameworkDir(r.Dir())), principalAttribute, principalKey(principal), 0)
}

// principalKey returns the value of principalAttribute, which is short enough to fit into the inode.
func principalKey(principal string) []byte {
	sum := sha256.Sum256([]byte(principal))
	return sum[:16]
}

// tenantOf returns a key that is the same for all sandboxes of one tenant.
func tenantOf(workDir, sandbox string) string {
	dir, key := frameworkDir(sandbox), make([]byte, 16)
	if n, err := unix.Getxattr(filepath.Join(workDir, dir), principalAttribute, key); err == nil {
		return string(key[:n])
	}
	return dir
}

// NoteEnd records that a task has just ended, as the modification time of its sandbox, or that of its group. The age of the sandbox
// counts from then, even if the task has written nothing for days.
func NoteEnd(workDir string, r workdir.Run) {
	r.Task = ""
	_ = unix.Utimes(r.Path(workDir), nil) // a task that was refused has no sandbox
}

// endOf returns the latest modification time of the sandbox at path, and of its entries "stdout", "stderr" and "tasks". Those matter
// only without a call of NoteEnd. It returns false if there is no such directory.
func endOf(path string) (time.Time, bool) {
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() {
		return time.Time{}, false
	}
	latest := modTime(info)
	for _, name := range []string{"stdout", "stderr", workdir.Tasks} {
		if f, err := os.Lstat(filepath.Join(path, name)); err == nil && modTime(f).After(latest) {
			latest = modTime(f)
		}
	}
	return latest, true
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

// layouts are the paths of all sandboxes below a work_dir.
var layouts = []string{"slaves/*/frameworks/*/executors/*/runs/*", workdir.Nested("*"), workdir.Standalone("*")}

// walk calls visit for each directory that is below dir, and matches the elements of a layout. Paths are relative to workDir. Unlike
// fs.Glob, it holds few names in memory, and stops when ctx ends.
func walk(ctx context.Context, workDir, dir string, layout []string, visit func(dir string)) error {
	switch {
	case len(layout) == 0:
		visit(dir)
		return nil
	case layout[0] != "*":
		return walk(ctx, workDir, filepath.Join(dir, layout[0]), layout[1:], visit)
	}
	f, err := os.OpenFile(filepath.Join(workDir, dir), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	var failed error
	for ctx.Err() == nil {
		entries, err := f.ReadDir(1024)
		if errors.Is(err, io.EOF) {
			return failed
		} else if err != nil {
			return err
		}
		for _, e := range entries {
			if e.IsDir() { // the symlink "latest" is not
				failed = cmp.Or(walk(ctx, workDir, filepath.Join(dir, e.Name()), layout[1:], visit), failed)
			}
		}
	}
	return ctx.Err()
}

// removedPrefix begins the name of a sandbox whose files are being deleted. No ID contains a backslash.
const removedPrefix = `removed\`

// moveAway renames a sandbox, so that no reader finds a part of its files, not even after a crash. It returns the new path, which is in
// the same directory, because a full disk has no space for another one.
func moveAway(root *os.Root, dir string) (string, error) {
	name := removedPrefix + filepath.Base(dir)
	to := filepath.Join(filepath.Dir(dir), name[:min(len(name), unix.NAME_MAX)])
	return to, root.Rename(dir, to)
}

// parents keeps prune from removing a directory in which a sandbox is about to be created. Those who
// create one hold it for reading.
var parents sync.RWMutex

// prune cleans up after the removal of a sandbox. It removes the "latest" symlink if that leads nowhere, and then the empty parent
// directories.
func prune(root *os.Root, sandbox string) {
	parents.Lock()
	defer parents.Unlock()
	parent := filepath.Dir(sandbox)
	if _, err := root.Stat(filepath.Join(parent, workdir.Latest)); errors.Is(err, fs.ErrNotExist) {
		_ = root.Remove(filepath.Join(parent, workdir.Latest)) // the executor's next run recreates it
	}
	for dir := parent; dir != "slaves" && dir != "."; dir = filepath.Dir(dir) {
		if root.Remove(dir) != nil { // usually because dir is not empty
			return
		}
	}
}
