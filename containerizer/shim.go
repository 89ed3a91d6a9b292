package containerizer

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"mezzo/api/ids"
)

// killShim kills the container's shim, if there is one. deleteTask calls it for a task that
// containerd no longer knows: if an agent dies while containerd is deleting a task for it,
// containerd forgets the task but leaks the shim. address is containerd's socket.
func killShim(id ids.ContainerID, namespace, address string) {
	cmdlineFiles, _ := filepath.Glob("/proc/[0-9]*/cmdline") // fails only for an invalid pattern
	for _, path := range cmdlineFiles {
		line, err := os.ReadFile(path)
		if err != nil || !isShim(line, id, namespace, address) {
			continue // it has exited, or is another program
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		}
	}
}

// isShim reports whether a command line, as read from /proc/<pid>/cmdline, is that of a shim with
// the given container ID, containerd namespace and containerd socket.
func isShim(line []byte, id ids.ContainerID, namespace, address string) bool {
	args := bytes.Split(bytes.TrimSuffix(line, []byte{0}), []byte{0})
	if !bytes.HasPrefix([]byte(filepath.Base(string(args[0]))), []byte("containerd-shim")) {
		return false
	}
	hasFlag := func(name, value string) bool {
		i := slices.IndexFunc(args, func(a []byte) bool { return string(a) == name })
		return i >= 0 && i+1 < len(args) && string(args[i+1]) == value
	}
	return hasFlag("-id", string(id)) && hasFlag("-namespace", namespace) && hasFlag("-address", address)
}
