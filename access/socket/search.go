package socket

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
)

// search looks in /proc for the process that has a socket open. The kernel has no index for that, and
// callers that are about to be refused cause searches, so each has a budget.
type search struct {
	link  string // what the socket's descriptors point to
	steps int    // how many more processes, threads and descriptors it may look at
}

func newSearch(inode uint32, steps int) *search {
	return &search{link: fmt.Sprintf("socket:[%d]", inode), steps: steps}
}

// list returns as many names in a directory as the budget allows, and charges for them. It returns none if
// the process has exited or belongs to another user.
func (s *search) list(dir string) []string {
	if s.steps <= 0 {
		return nil
	}
	s.steps--
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	names, _ := f.Readdirnames(s.steps + 1)
	s.steps -= len(names)
	return names
}

// holds reports whether a process has the socket open.
func (s *search) holds(pid int) bool {
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	return slices.ContainsFunc(s.list(dir), func(fd string) bool {
		to, err := os.Readlink(dir + fd)
		return err == nil && to == s.link
	})
}

// maxChildrenBytes limits how much of a thread's list of children is read.
const maxChildrenBytes = 4096

// below searches a process and its descendants, the nearest first.
func (s *search) below(root int) (pid int, ok bool) {
	for queue := []int{root}; len(queue) > 0 && s.steps > 0; queue = queue[1:] {
		pid = queue[0]
		if s.holds(pid) {
			return pid, true
		}
		dir := fmt.Sprintf("/proc/%d/task/", pid)
		for _, thread := range s.list(dir) {
			queue = append(queue, numbers(strings.Fields(readPrefix(dir+thread+"/children", maxChildrenBytes)))...)
		}
	}
	return 0, false
}

// outsideTasks searches the other processes of this PID namespace. A task has its own, even if it uses the
// machine's network and runs as root.
func (s *search) outsideTasks() bool {
	processes := numbers(s.list("/proc"))
	slices.Sort(processes)
	for _, pid := range slices.Backward(processes) { // highest PID first: clients usually started recently
		if pid != os.Getpid() && samePIDNamespace(pid) && s.holds(pid) {
			return true
		}
	}
	return false
}

// numbers returns those of the names that are numbers.
func numbers(names []string) (all []int) {
	for _, name := range names {
		if n, err := strconv.Atoi(name); err == nil {
			all = append(all, n)
		}
	}
	return all
}

// readPrefix returns up to size bytes of a file, or "" if it can't be read.
func readPrefix(path string, size int64) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, size))
	return string(text)
}
