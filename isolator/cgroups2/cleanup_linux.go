package cgroups2

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// machineRoots returns the cgroups that SetUpRoot has created on this machine.
func machineRoots() []string {
	roots, _ := filepath.Glob(filepath.Join(cgroupRoot, "*.slice", holderUnit)) // the pattern is valid
	return slices.DeleteFunc(append(roots, filepath.Join(cgroupRoot, "mezzo")), func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, "cgroup.events"))
		return err != nil
	})
}

// HasTasks reports whether a process runs in a container of any agent of this machine.
func HasTasks() bool {
	return slices.ContainsFunc(machineRoots(), func(root string) bool {
		data, _ := os.ReadFile(filepath.Join(root, "tasks", "cgroup.events")) // it is missing before the first task
		hasProcesses, _ := populated(data)
		return hasProcesses
	})
}

// terminate sends SIGTERM to the processes of one cgroup. It reads their IDs again once it has handles, because an ID may have gone
// to another process in between.
func terminate(dir string) {
	handles := map[string]*os.Process{}
	pids, _ := readFields(dir, "cgroup.procs") // a file has none
	for _, text := range pids {
		if pid, _ := strconv.Atoi(text); pid > 0 {
			handles[text], _ = os.FindProcess(pid) // it opens a pidfd, and never fails on Linux
		}
	}
	pids, _ = readFields(dir, "cgroup.procs")
	for _, text := range pids {
		if p := handles[text]; p != nil {
			_ = p.Signal(unix.SIGTERM) // it may have exited
		}
	}
	for _, p := range handles {
		_ = p.Release() // it never fails on Linux
	}
}

// RemoveRoots ends the processes of all containers of this machine, and removes their cgroups and the holder's. The processes
// get SIGTERM, and SIGKILL after grace. It returns the removed directories. No agent may run.
func RemoveRoots(ctx context.Context, grace time.Duration) (removed []string, all error) {
	for _, root := range machineRoots() {
		_ = filepath.WalkDir(root, func(dir string, _ os.DirEntry, _ error) error {
			terminate(dir)
			return nil
		})
		patience, cancel := context.WithTimeout(ctx, grace)
		_ = waitEmpty(patience, root) // the rest is killed
		cancel()
		err := ignoreGone(kill(ctx, root))
		if err == nil {
			err = kernelTree().remove(ctx, root)
		}
		if all = errors.Join(all, err); err == nil {
			removed = append(removed, root)
		}
	}
	return removed, all
}
