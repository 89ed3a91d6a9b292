package protected

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"mezzo/internal/workformat"
)

// maxDescriptors is how many of a master's descriptors are examined. A master opens its log before it accepts connections.
const maxDescriptors = 128

// processes returns the directories in /proc of all other processes.
func processes() (dirs []string, err error) {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil, err
	}
	defer proc.Close()
	names, err := proc.Readdirnames(-1)
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil && pid != os.Getpid() {
			dirs = append(dirs, "/proc/"+name)
		}
	}
	return dirs, err
}

// runningMasters returns the marks of the work directories in which masters on this machine have files open. The command line only
// selects the processes to examine. Processes in other PID namespaces don't count, so a task can't pose as a master.
func runningMasters() (marks []string, err error) {
	own, err := os.Readlink("/proc/self/ns/pid")
	if err != nil {
		return nil, err
	}
	self, _ := os.Readlink("/proc/self/exe") // on an error, only the names of programs count
	all, err := processes()
	for _, process := range all {
		if !mayBeMezzo(process, self) {
			continue
		}
		// The link is unreadable if the process has exited.
		if namespace, _ := os.Readlink(process + "/ns/pid"); namespace != own || !mayBeMaster(process) {
			continue
		}
		for _, file := range openFiles(process) {
			if mark := markAbove(file); mark != "" && !slices.Contains(marks, mark) {
				marks = append(marks, mark)
			}
		}
	}
	return marks, err
}

// mayBeMezzo reports whether a process runs the program self, or one that is named after mezzo or Mesos. This takes one system call
// that never blocks. Reading the command line of a process can block while it waits for a dead file server.
func mayBeMezzo(process, self string) bool {
	program, err := os.Readlink(process + "/exe") // fails for kernel threads, and if the process has exited
	name := filepath.Base(program)
	return err == nil && (program == self || strings.Contains(name, "mezzo") || strings.Contains(name, "mesos"))
}

// mayBeMaster reports whether a process was started as `mezzo master` or `mesos-master`.
func mayBeMaster(process string) bool {
	f, err := os.Open(process + "/cmdline")
	if err != nil {
		return false
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 8<<10)) // the process may have exited
	program, args, _ := strings.Cut(string(text), "\x00")
	return filepath.Base(program) == "mesos-master" || strings.HasPrefix(args, "master\x00")
}

// openFiles returns the paths of the first files that a process has open.
func openFiles(process string) (paths []string) {
	dir, err := os.Open(process + "/fd")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(maxDescriptors) // the process may have exited
	for _, name := range names {
		if path, _ := os.Readlink(process + "/fd/" + name); filepath.IsAbs(path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// markAbove returns the mark of the work directory that contains a file, or "" if there is none.
func markAbove(file string) string {
	for dir := filepath.Dir(file); dir != "/"; dir = filepath.Dir(dir) {
		if st, err := os.Lstat(workformat.MarkIn(dir)); err == nil && st.Mode().IsRegular() {
			return workformat.MarkIn(dir)
		}
	}
	return ""
}

// TaskOf returns the PID of a process that runs as the user uid in a task without an image, or "" if there is none. It needs no
// privileges. It recognizes such a task by the mount that hides runDir, the agent's directory of sockets, which the task can't remove.
//
//mezzo:readstext the kernel offers a process's mounts only as text
func TaskOf(uid int, runDir string) (pid string) {
	all, _ := processes() // without /proc, this machine has no agent
	for _, process := range all {
		status, _ := os.ReadFile(process + "/status") // empty if the process has exited
		isNested := len(field(status, "NSpid")) > 1
		if !isNested || !slices.Contains(field(status, "Uid"), strconv.Itoa(uid)) {
			continue
		}
		if mounts, _ := os.ReadFile(process + "/mounts"); strings.Contains(string(mounts), " "+runDir+" tmpfs ro") {
			return filepath.Base(process)
		}
	}
	return ""
}

// field returns the values in one line of /proc/PID/status.
func field(status []byte, name string) []string {
	_, rest, _ := strings.Cut(string(status), "\n"+name+":")
	line, _, _ := strings.Cut(rest, "\n")
	return strings.Fields(line)
}
