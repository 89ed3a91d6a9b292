package logger

import (
	"os"
	"runtime"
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

// containerd's shim starts one logger per container (see the package comment). It passes these file
// descriptors, and the container's ID in this environment variable.
const (
	StdoutFD     = 3
	StderrFD     = 4
	readyFD      = 5
	containerEnv = "CONTAINER_ID"
)

// Offsets of the bytes that the logger locks in each output file, so that the agent can observe its
// state.
const (
	Present = 0 // locked while the logger lives
	Busy    = 1 // locked while the logger holds output that is not in the file
)

// OpenFlags are the flags for opening an output file in the sandbox. The task may have replaced the
// file, so the open must neither follow a symlink nor block on a FIFO.
const OpenFlags = os.O_WRONLY | os.O_APPEND | syscall.O_NOFOLLOW | syscall.O_NONBLOCK

func init() { Run() }

// Run turns this process into a logger if the shim started it as one; it then does not return.
// Programs need not call it: the package's init function does.
func Run() {
	if len(os.Args) == 3 && os.Args[1] == Command && os.Getenv(containerEnv) != "" {
		avoidHugePages()
		os.Exit(run(os.Args[2]))
	}
}

// run copies output until the container has closed its ends of the pipes, and returns the exit
// code.
func run(arg string) int {
	runtime.GOMAXPROCS(2) // one for each stream; this bounds the threads, which count in the container's cgroup
	arg, cgroup := cutCgroup(arg)
	if cgroup != "" {
		if err := enterCgroup(cgroup); err != nil { // the output matters more than its accounting
			os.Stderr.WriteString("mezzo logger: join the container's cgroup: " + err.Error() + "\n")
		}
	}
	rotation, path := parseArgument(arg)
	out, err := Open(path, rotation)
	if err != nil {
		os.Stderr.WriteString("mezzo logger: " + err.Error() + "\n")
		return 1
	}
	defer out.Close()
	// Ignore these signals, because the shim sends them while output may still be in the pipes. The
	// logger exits when both pipes reach EOF.
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
		ignore(sig)
	}
	var wg sync.WaitGroup
	for _, s := range []struct {
		name string
		fd   int
	}{{Stdout, StdoutFD}, {Stderr, StderrFD}} {
		if err := syscall.SetNonblock(s.fd, true); err != nil {
			os.Stderr.WriteString("mezzo logger: " + err.Error() + "\n")
			return 1
		}
		in := os.NewFile(uintptr(s.fd), s.name)
		wg.Go(func() { copyAll(out, Stream(s.name), in) })
	}
	// Signal readiness. containerd 1.6 waits for EOF on this pipe, and 2.4 waits for a byte.
	ready := os.NewFile(readyFD, "ready")
	ready.Write([]byte{0})
	ready.Close()
	wg.Wait()
	return 0
}

// setLock locks (kind F_WRLCK) or unlocks (F_UNLCK) one byte of f. It ignores errors, because the
// lock is only informational and a process in the container may be holding it.
func setLock(f *os.File, offset int64, kind int16) {
	l := syscall.Flock_t{Type: kind, Start: offset, Len: 1}
	syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &l)
}

// bufferBytes is the capacity of a pipe, so that one read empties it.
const bufferBytes = 64 << 10

// copyAll copies a non-blocking pipe to an output file until EOF. It holds the Busy lock from before
// each read until after the write, but not while it waits for data. So if the agent finds the pipe
// empty and Busy unlocked, all output is in the file.
func copyAll(out *Output, s Stream, in *os.File) {
	pipe, err := in.SyscallConn()
	if err != nil {
		return
	}
	setBusy := func(busy bool) {
		out.mu.Lock()
		defer out.mu.Unlock()
		out.files(s).file.setBusy(busy)
	}
	buf := make([]byte, bufferBytes)
	for open := true; open; {
		err := pipe.Read(func(fd uintptr) (done bool) {
			setBusy(true)
			defer setBusy(false)
			n, err := syscall.Read(int(fd), buf)
			switch {
			case err == syscall.EAGAIN:
				return false // pipe.Read waits for data and calls this function again
			case err == syscall.EINTR: // the outer loop retries
			case n <= 0: // EOF or an error
				open = false
			default:
				out.Write(s, buf[:n])
			}
			return true
		})
		open = open && err == nil
	}
}

// lossyWriter writes output to a file and drops whatever can't be written, so that a full disk never
// blocks the container. Once writes succeed again, it inserts a note with the number of dropped
// bytes.
type lossyWriter struct {
	out     interface{ Write([]byte) (int, error) }
	dropped int   // bytes dropped since the last note
	cause   error // error of the last failed write
}

// write writes p, or drops what can't be written.
func (w *lossyWriter) write(p []byte) {
	w.reportDropped()
	if w.dropped == 0 { // otherwise the note could not be written, so drop p as well
		var n int
		n, w.cause = w.out.Write(p)
		p = p[n:]
	}
	w.dropped += len(p)
}

func (w *lossyWriter) close() { w.reportDropped() }

// reportDropped tries to write the note about dropped bytes, if there are any.
func (w *lossyWriter) reportDropped() {
	if w.dropped == 0 {
		return
	}
	text := "\n[mezzo: " + decimal(w.dropped) + " bytes of output dropped: " + w.cause.Error() + "]\n"
	if n, err := w.out.Write([]byte(text)); err == nil || n > 0 { // don't repeat a partly written note
		w.dropped = 0
	}
}

// ignore is like signal.Ignore. This package avoids imports such as os/signal so that its init
// function runs before most others, which saves memory in every logger process.
func ignore(sig syscall.Signal) {
	const ignored = 1             // SIG_IGN
	action := [4]uintptr{ignored} // struct sigaction, whose first field is the handler
	const setBytes = 8            // size of a set of signals
	syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&action)), 0, setBytes, 0, 0)
}

// decimal is like strconv.Itoa for n >= 0, and avoids that import for the same reason.
func decimal(n int) string {
	if n < 10 {
		return string(rune('0' + n))
	}
	return decimal(n/10) + decimal(n%10)
}
