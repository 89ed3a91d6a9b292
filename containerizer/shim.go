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

// endShim kills the shim of a container that containerd does not know any more. If an agent dies while
// containerd deletes a task for it, containerd forgets the task, but its shim lives on.
func endShim(id ids.ContainerID, address string) {
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline") // fails only for an invalid pattern
	for _, path := range lines {
		line, err := os.ReadFile(path)
		if err != nil || !isShim(line, id, address) {
			continue // it has ended, or is another program
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		}
	}
}

// isShim reports whether a command line is that of the container's shim. address is the
// containerd to which the shim belongs.
func isShim(line []byte, id ids.ContainerID, address string) bool {
	args := bytes.Split(bytes.TrimSuffix(line, []byte{0}), []byte{0})
	if !bytes.HasPrefix([]byte(filepath.Base(string(args[0]))), []byte("containerd-shim")) {
		return false
	}
	has := func(name, value string) bool {
		i := slices.IndexFunc(args, func(a []byte) bool { return string(a) == name })
		return i >= 0 && i+1 < len(args) && string(args[i+1]) == value
	}
	return has("-id", string(id)) && has("-address", address)
}
