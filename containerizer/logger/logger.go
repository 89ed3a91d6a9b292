package logger

import (
	"os"
	"syscall"
	"time"
	"unsafe"
)

// Name is the name of a logger process, as ps shows it.
const Name = "mezzo-logger"

// A logger's descriptors.
const (
	stdoutFD    = 3 + iota // the source of stdout
	stderrFD               // that of stderr
	sandboxFD              // Output.dir
	firstFileFD            // for stdout and then for stderr: the output file, and the file with its marks
)

// A logger's arguments. All but the last are numbers.
const (
	maxBytesArg      = 1 + iota // Rotation.MaxBytes
	filesArg                    // Rotation.Files
	rankArg                     // order.rank
	droppedStdoutArg            // lossyWriter.dropped
	droppedStderrArg
	cgroupArg // the directory of the cgroup to join; may be empty
	argCount
)

// Handover returns the command line and the descriptors, from 3 on, of a logger that continues o. The logger reads stdout and stderr
// as a Reader does, and exits when both have ended. It joins the cgroup in the given directory, unless that is empty. null is a
// descriptor of /dev/null.
//
// The caller starts its own program with them, and then calls Abandon. The logger gets open files and no paths, because the running task
// can replace any file in its sandbox.
func (o *Output) Handover(stdout, stderr, null int, cgroup string) (args []string, fds []uintptr) {
	o.mu.Lock()
	defer o.mu.Unlock()
	first := o.stdout.file
	args = []string{Name, decimal(first.maxBytes), decimal(first.keep + 1), decimal(o.order.rank)}
	fds = []uintptr{uintptr(stdout), uintptr(stderr), uintptr(o.dir)}
	for _, name := range streams {
		s, marks := o.files(name), uintptr(null)
		if s.times.out != nil {
			marks = s.times.out.f.Fd()
		}
		s.lossy.reportDropped()
		args, fds = append(args, decimal(s.lossy.dropped)), append(fds, s.file.f.Fd(), marks)
	}
	return append(args, cgroup), fds
}

// Abandon closes the files after a logger has taken over. Otherwise they would keep their space after that logger has rotated them away.
// The caller must then call Reopen or Close.
func (o *Output) Abandon() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stdout.lossy.dropped, o.stderr.lossy.dropped = 0, 0 // the logger reports them
	o.closeFiles()
}

// Reopen continues o after its logger has died. The logger may have read output that it has not written, so Reopen marks both files
// with outputtimes.DroppedMode. It fails if the task has removed or replaced its output files.
func (o *Output) Reopen() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range streams {
		s := o.files(name)
		if err := s.file.open(); err != nil {
			return err
		}
		s.file.markDropped()
		if s.times.out = marksOf(s.file); s.times.out.open() != nil {
			s.times.out = nil // the next mark creates the file
		}
	}
	return nil
}

// resume returns the Output that Handover has described to this process.
func resume(args []string) *Output {
	o := &Output{dir: sandboxFD, order: order{rank: number(args[rankArg])}}
	for i, name := range streams {
		fd := firstFileFD + 2*i
		size, _ := sizeOf(fd)
		s := o.attach(name, &rotatingFile{
			dir: o.dir, name: string(name), f: os.NewFile(uintptr(fd), string(name)), size: size,
			maxBytes: number(args[maxBytesArg]), keep: int(number(args[filesArg])) - 1, exchange: exchange,
		})
		s.lossy.dropped, s.lossy.cause = int(number(args[droppedStdoutArg+i])), syscall.ENOSPC
		if size, isFile := sizeOf(fd + 1); isFile {
			s.times.out = marksOf(s.file)
			s.times.out.f, s.times.out.size = os.NewFile(uintptr(fd+1), "marks"), size
		}
	}
	return o
}

func init() {
	if len(os.Args) == argCount && os.Args[0] == Name {
		os.Exit(run(os.Args))
	}
}

// ignoreShutdown lets this process outlive its container when the machine shuts down, and all processes get SIGTERM at once.
func ignoreShutdown() {
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
		ignore(sig)
	}
}

// run is the main function of a logger. It returns the exit code.
func run(args []string) int {
	ignoreShutdown()
	if args[cgroupArg] != "" {
		if err := enterCgroup(args[cgroupArg]); err != nil { // the output matters more than its accounting
			os.Stderr.WriteString(Name + ": join the container's cgroup: " + err.Error() + "\n")
		}
	}
	in, err := NewReader(stdoutFD, stderrFD)
	if err != nil {
		os.Stderr.WriteString(Name + ": " + err.Error() + "\n")
		return 1
	}
	out := resume(args)
	defer out.Close()
	dirty, gone := 0, make(chan struct{})
	go func() {
		in.awaitHangUp()
		gone <- struct{}{} // only once, because a task can open its pipes again
	}()
	in.CopyTo(out, func(n int) bool {
		if dirty += n; dirty >= maxDirtyBytes {
			dirty = 0
			select {
			case <-out.writeBack():
			case <-gone: // the container's last output must not wait for a busy disk
			}
		}
		return true
	})
	return 0
}

const (
	// maxDirtyBytes is how much output a logger leaves in the page cache before it waits for the disk. The kernel would write many MiB at
	// once, and each commit of a neighbour would wait for all that the disk has accepted.
	maxDirtyBytes = 128 << 10
	maxPause      = 100 * time.Millisecond
)

// writeBack writes the output files to the disk. It neither commits the journal nor flushes the disk's cache. It closes the result after
// twice the time that this took, so that the disk is free for others about half of the time.
func (o *Output) writeBack() <-chan struct{} {
	const writeAndWait = 1 | 2 | 4 // SYNC_FILE_RANGE_WAIT_BEFORE, _WRITE and _WAIT_AFTER
	o.mu.Lock()
	defer o.mu.Unlock()
	fds, done := []uintptr{o.stdout.file.f.Fd(), o.stderr.file.f.Fd()}, make(chan struct{})
	go func() {
		defer close(done)
		start := time.Now()
		for _, fd := range fds { // it is harmless if a rotation has reused one by now
			syscall.SyncFileRange(int(fd), 0, 0, writeAndWait) // after an error, the kernel writes them later
		}
		time.Sleep(min(time.Since(start), maxPause))
	}()
	return done
}

// enterCgroup moves this process to the cgroup in dir. When a container runs out of memory, the kernel kills all
// processes in its cgroups, except those with the lowest OOM score. So the logger takes that score first.
func enterCgroup(dir string) error {
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0); err != nil {
		return err
	}
	return os.WriteFile(dir+"/cgroup.procs", []byte("0"), 0)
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
func decimal[N int | int64](n N) string {
	if n < 10 {
		return string(rune('0' + n))
	}
	return decimal(n/10) + decimal(n%10)
}

// number is the inverse of decimal.
func number(digits string) (n int64) {
	for _, d := range digits {
		n = 10*n + int64(d-'0')
	}
	return n
}
