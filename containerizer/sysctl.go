package containerizer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/internal/errs"
)

// ofIPC matches the kernel parameters that belong to an IPC namespace.
//
// Source: ipc_namespaces(7).
var ofIPC = regexp.MustCompile(`^(kernel\.(msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced)|fs\.mqueue\.[a-z_]+)$`)

// setIPC sets kernel parameters of the IPC namespace that a process is in. Before Linux 6.9 only the
// host's root may set them, so the runtime can't do it in a user namespace. Since 6.9 they belong to the
// container's root; the argument root is that user's ID on the host.
func setIPC(pid, root uint32, values map[string]string) error {
	if len(values) == 0 {
		return nil
	}
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/ipc", pid))
	if err != nil {
		return err
	}
	defer namespace.Close() // nothing was written
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread ends with this goroutine
		err := os.NewSyscallError("setns", unix.Setns(int(namespace.Fd()), unix.CLONE_NEWIPC))
		for name, value := range values {
			if err == nil {
				err = setParameter(name, value)
			}
			if errors.Is(err, fs.ErrPermission) {
				// Only this thread changes its user: package syscall would change all.
				if _, _, e := unix.RawSyscall(unix.SYS_SETRESUID, ^uintptr(0), uintptr(root), ^uintptr(0)); e == 0 {
					err = setParameter(name, value)
				}
			}
		}
		result <- err
	}()
	return <-result
}

// setParameter sets a kernel parameter, as sysctl(8) does.
func setParameter(name, value string) error {
	f, err := os.OpenFile("/proc/sys/"+strings.ReplaceAll(name, ".", "/"), os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString(value)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return fmt.Errorf("set kernel parameter %s to %q: %w: %w", name, value, err, errs.Invalid)
	}
	return nil
}
