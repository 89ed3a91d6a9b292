package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"mezzo/internal/pause"
)

// Each machine sees a cgroup of its own as the root: cgroupRoot/ROUND/MACHINE, in each hierarchy.
const cgroupRoot = "/sys/fs/cgroup"

func hasCgroups2() bool { return read(cgroupRoot+"/cgroup.controllers") != "" }

// hierarchies returns the mount points of cgroups v2, or else those of v1.
func hierarchies() (all []string) {
	if hasCgroups2() {
		return []string{cgroupRoot}
	}
	for line := range strings.Lines(read("/proc/mounts")) {
		if f := strings.Fields(line); f[2] == "cgroup" && filepath.Dir(f[1]) == cgroupRoot {
			all = append(all, f[1])
		}
	}
	return all
}

// makeCgroup creates a cgroup in each hierarchy, with all controllers and all CPUs of its parent.
func makeCgroup(path string) {
	for _, root := range hierarchies() {
		dir := filepath.Join(root, path)
		parent := filepath.Dir(dir)
		for controller := range strings.FieldsSeq(read(parent + "/cgroup.controllers")) {
			write(parent+"/cgroup.subtree_control", "+"+controller)
		}
		must(os.Mkdir(dir, 0o755))
		for _, file := range []string{"/cpuset.cpus", "/cpuset.mems"} {
			if value := strings.TrimSpace(read(parent + file)); value != "" {
				write(dir+file, value)
			}
		}
	}
}

// removeCgroups removes a round's cgroups, as soon as their processes have ended.
func removeCgroups(ctx context.Context, round string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var dirs []string
	for _, root := range hierarchies() {
		_ = filepath.WalkDir(filepath.Join(root, round), func(path string, d fs.DirEntry, err error) error { // never fails
			if err == nil && d.IsDir() {
				dirs = append(dirs, path)
			}
			return nil
		})
	}
	for _, dir := range slices.Backward(dirs) {
		if err := pause.Until(ctx, 100*time.Millisecond, func() bool {
			err := os.Remove(dir)
			return err == nil || errors.Is(err, fs.ErrNotExist)
		}); err != nil {
			return fmt.Errorf("remove %s: %w", dir, err)
		}
	}
	return nil
}

// memoryLimit returns the lowest limit of a process's cgroup v2 and its parents, in bytes; 0 if none has a limit.
func memoryLimit(pid int) (lowest int) {
	path := strings.TrimSpace(strings.TrimPrefix(read(procFile(pid, "cgroup")), "0::"))
	for ; len(path) > 1; path = filepath.Dir(path) {
		if limit := number(read(cgroupRoot + path + "/memory.max")); limit > 0 && (lowest == 0 || limit < lowest) {
			lowest = limit
		}
	}
	return lowest
}
