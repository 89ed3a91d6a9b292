package logger

import (
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// Command is the first argument that makes this program a logger.
const Command = "logger"

// Names of the files in the sandbox.
const (
	Stdout = "stdout"
	Stderr = "stderr"
)

// The shim starts a logger with these descriptors, and with the container's ID in this variable.
const (
	StdoutFD     = 3
	StderrFD     = 4
	readyFD      = 5
	containerEnv = "CONTAINER_ID"
)

// Offsets of the bytes of a file that a logger locks, so that others can see its state.
const (
	Present = 0 // locked while the logger lives
	Busy    = 1 // locked while the logger holds output that is not in the file
)

// OpenFlags are the flags for opening a file of the sandbox. The task may have replaced the file:
// the call neither follows a link nor waits for the reader of a pipe.
const OpenFlags = os.O_WRONLY | os.O_APPEND | syscall.O_NOFOLLOW | syscall.O_NONBLOCK

func init() { Run() }

// Run turns this process into a logger if the shim started it as one; it then does not return.
// Programs need not call it: the package's init function does.
func Run() {
	if len(os.Args) == 3 && os.Args[1] == Command && os.Getenv(containerEnv) != "" {
		os.Exit(run(os.Args[2]))
	}
}

// run copies output until the container has closed its ends of the pipes, and returns the exit
// code.
func run(arg string) int {
	rotation, path := parseArgument(arg)
	dir, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW|syscall.O_CLOEXEC, 0)
	if err != nil {
		os.Stderr.WriteString("mezzo logger: open " + path + ": " + err.Error() + "\n")
		return 1
	}
	// The shim sends these signals while output may still be in the pipes. Ignore them: the logger ends when
	// the pipes do.
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
		ignore(sig)
	}
	var wg sync.WaitGroup
	for _, s := range []struct {
		name string
		fd   int
	}{{Stdout, StdoutFD}, {Stderr, StderrFD}} {
		out, err := openRotating(dir, path, s.name, rotation.MaxBytes, rotation.Files-1)
		if err == nil {
			err = syscall.SetNonblock(s.fd, true)
		}
		if err != nil {
			os.Stderr.WriteString("mezzo logger: " + err.Error() + "\n")
			return 1
		}
		in := os.NewFile(uintptr(s.fd), s.name)
		wg.Go(func() { copyAll(out, in) })
	}
	// containerd 1.6 waits for the end of this pipe, and 2.4 for a byte.
	ready := os.NewFile(readyFD, "ready")
	ready.Write([]byte{0})
	ready.Close()
	wg.Wait()
	return 0
}

// mark sets or removes the lock on one byte of f. An error is ignored: the lock only informs
// others, and a process in the container may have taken it.
func mark(f *os.File, at int64, kind int16) {
	l := syscall.Flock_t{Type: kind, Start: at, Len: 1}
	syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &l)
}

// bufferBytes is the capacity of a pipe, so that one read empties it.
const bufferBytes = 64 << 10

// copyAll copies from a pipe to a file until the pipe ends. It sets the Busy lock before each
// read, and removes it after the write.
func copyAll(out *rotating, in *os.File) {
	pipe, err := in.SyscallConn()
	if err != nil {
		return
	}
	k := keeper{out: out}
	buf := make([]byte, bufferBytes)
	for open := true; open; {
		err := pipe.Read(func(fd uintptr) (done bool) {
			out.setBusy(true)
			defer out.setBusy(false)
			n, err := syscall.Read(int(fd), buf)
			switch {
			case err == syscall.EAGAIN:
				return false
			case err == syscall.EINTR:
			case n <= 0:
				k.close()
				open = false
			default:
				k.keep(buf[:n])
			}
			return true
		})
		open = open && err == nil
	}
}

// keeper writes output to a file as far as the disk accepts it. It drops the rest, and writes a note with the
// number of dropped bytes as soon as it can.
type keeper struct {
	out     interface{ Write([]byte) (int, error) }
	dropped int   // bytes dropped since the last note
	cause   error // error of the last failed write
}

// keep writes p, or drops what can't be written.
func (k *keeper) keep(p []byte) {
	k.note()
	if k.dropped == 0 {
		var n int
		n, k.cause = k.out.Write(p)
		p = p[n:]
	}
	k.dropped += len(p)
}

func (k *keeper) close() { k.note() }

// note writes how many bytes are missing at this place, if any are.
func (k *keeper) note() {
	if k.dropped == 0 {
		return
	}
	text := "\n[mezzo: " + decimal(k.dropped) + " bytes of output dropped: " + k.cause.Error() + "]\n"
	if n, err := k.out.Write([]byte(text)); err == nil || n > 0 {
		k.dropped = 0
	}
}

// ignore ignores a signal, like os/signal's Ignore, whose package imports too much.
func ignore(sig syscall.Signal) {
	const ignored = 1 // SIG_IGN
	action := [4]uintptr{ignored}
	const setBytes = 8 // size of a set of signals
	syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&action)), 0, setBytes, 0, 0)
}

// decimal returns n, which must not be negative, as text. Package strconv would be one more
// import.
func decimal(n int) string {
	if n < 10 {
		return string(rune('0' + n))
	}
	return decimal(n/10) + decimal(n%10)
}
