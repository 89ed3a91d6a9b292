// Package openfiles inspects the files that a container's processes have open on a disk. It counts those that were
// deleted, which no directory shows, and it preallocates blocks for those that grow.
//
// A process may end or close a file at any time, so errors only make the functions skip that file.
package openfiles

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"mezzo/internal/tenantfs"
)

// fileID identifies a file on the machine.
type fileID struct{ dev, ino uint64 }

// stat describes the file that path leads to. It does not wait for the server of a network or FUSE file system.
func stat(dirfd int, path string) (st unix.Statx_t, id fileID, err error) {
	err = unix.Statx(dirfd, path, unix.AT_STATX_DONT_SYNC|unix.AT_EMPTY_PATH, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st)
	return st, fileID{unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino}, err
}

// Devices is a set of file systems, by their device numbers.
type Devices map[uint64]bool

// Add adds the file system of path, unless that can't be found.
func (d Devices) Add(path string) {
	if _, id, err := stat(unix.AT_FDCWD, path); err == nil {
		d[id.dev] = true
	}
}

// Has reports whether path is on one of the file systems.
func (d Devices) Has(path string) bool {
	_, id, err := stat(unix.AT_FDCWD, path)
	return err == nil && d[id.dev]
}

// regularFile describes the file that path leads to, and reports whether it is a regular file.
func regularFile(path string) (unix.Statx_t, fileID, bool) {
	st, id, err := stat(unix.AT_FDCWD, path)
	return st, id, err == nil && st.Mode&unix.S_IFMT == unix.S_IFREG
}

// scan lists the open files of processes. A container can have billions, so a scan ends at a limit.
type scan struct{ left int }

// descriptors calls visit for each open file of a process, with its number and a path that leads to it.
func (s *scan) descriptors(pid int, visit func(fd int, path string)) {
	dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return
	}
	defer dir.Close()
	for err == nil && s.left > 0 {
		var names []string
		names, err = dir.Readdirnames(min(s.left, 1024))
		s.left -= len(names)
		for _, name := range names {
			if fd, err := strconv.Atoi(name); err == nil {
				visit(fd, dir.Name()+"/"+name)
			}
		}
	}
}

// deletedMappings calls visit with a path to each deleted file that a process has mapped into its memory.
func (s *scan) deletedMappings(pid int, visit func(path string)) {
	maps, err := os.Open(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return
	}
	defer maps.Close()
	for lines := bufio.NewScanner(maps); s.left > 0 && lines.Scan(); s.left-- {
		var from, to uint64
		if bytes.HasSuffix(lines.Bytes(), []byte(" (deleted)")) {
			if _, err := fmt.Sscanf(lines.Text(), "%x-%x", &from, &to); err == nil {
				visit(fmt.Sprintf("/proc/%d/map_files/%x-%x", pid, from, to)) // unlike maps, without leading zeros
			}
		}
	}
}

// maxSearched is how many descriptors, and how many mappings, Deleted inspects.
const maxSearched = 200_000

// Deleted returns the space of the deleted files that the processes keep open or mapped, by device number.
//
// It leaves out files that were last written before the directory sandboxDir was created. The container has not written
// those: they are files of its image, or libraries of the host that an upgrade has replaced.
func Deleted(pids []int, sandboxDir string) map[uint64]tenantfs.Use {
	sums := make(map[uint64]tenantfs.Use)
	eachDeleted(pids, sandboxDir, func(_ string, id fileID, bytes int64) {
		sums[id.dev] = sums[id.dev].Plus(tenantfs.Use{Bytes: bytes, Files: 1})
	})
	return sums
}

// DeletedUnwritten returns how many bytes of the files that Deleted counts on some file systems are preallocated, and were never written.
func DeletedUnwritten(pids []int, sandboxDir string, on Devices) (bytes int64) {
	eachDeleted(pids, sandboxDir, func(path string, id fileID, _ int64) {
		if on[id.dev] {
			bytes += unwrittenOf(path, id)
		}
	})
	return bytes
}

// unwrittenOf returns the unwritten bytes of the file id. It opens no other file, whatever the process has put at path meanwhile.
func unwrittenOf(path string, id fileID) int64 {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	pinned := fmt.Sprint("/proc/self/fd/", fd)
	if _, current, ok := regularFile(pinned); !ok || current != id {
		return 0
	}
	f, err := os.OpenFile(pinned, os.O_RDONLY|unix.O_NONBLOCK, 0) // the flag keeps a task's lease from blocking the call
	if err != nil {
		return 0
	}
	defer f.Close()
	return tenantfs.UnwrittenOf(f)
}

// eachDeleted calls visit once for each file that Deleted counts, with a path that leads to it.
func eachDeleted(pids []int, sandboxDir string, visit func(path string, id fileID, bytes int64)) {
	start, _, _ := stat(unix.AT_FDCWD, sandboxDir) // without a time of creation, all files count
	seen := make(map[fileID]bool)
	count := func(path string) {
		st, id, ok := regularFile(path)
		if ok && st.Nlink == 0 && !seen[id] && max(st.Btime.Sec, st.Mtime.Sec) >= start.Btime.Sec {
			seen[id] = true
			visit(path, id, int64(st.Blocks)*512)
		}
	}
	open, mapped := scan{maxSearched}, scan{maxSearched}
	for _, pid := range pids {
		open.descriptors(pid, func(_ int, path string) { count(path) })
		mapped.deletedMappings(pid, count)
	}
}
