package containerizer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// setIPCSysctls sets kernel parameters in the IPC namespace of a process whose container has its own
// user namespace. rootUID is the host's user ID for the container's root.
//
// Before Linux 6.9 only the host's root may set these parameters, so the container runtime can't do
// it from within the user namespace. Since 6.9 they belong to the container's root, so after a
// permission error the write is retried as that user.
func setIPCSysctls(pid, rootUID uint32, values map[string]string) error {
	if len(values) == 0 {
		return nil
	}
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/ipc", pid))
	if err != nil {
		return err
	}
	defer namespace.Close() // read-only, so the error does not matter
	// setns affects only the calling thread, so use a thread that is discarded afterwards.
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread ends with this goroutine
		err := os.NewSyscallError("setns", unix.Setns(int(namespace.Fd()), unix.CLONE_NEWIPC))
		for name, value := range values {
			if err == nil {
				err = setParameter(name, value)
			}
			if errors.Is(err, fs.ErrPermission) {
				// Use a raw system call to change the effective UID of this thread only;
				// syscall.Setresuid would change all threads. ^uintptr(0) is -1, which leaves an ID
				// unchanged.
				if _, _, e := unix.RawSyscall(unix.SYS_SETRESUID, ^uintptr(0), uintptr(rootUID), ^uintptr(0)); e == 0 {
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
