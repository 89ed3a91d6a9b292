package shim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"mezzo/containerizer/logger"
	"mezzo/containerizer/shim/bootstrap"
)

// Log says where a container's output goes. A running shim may be of an earlier release, so the fields must keep their meaning.
type Log struct {
	Sandbox  string // has the files stdout and stderr
	Rotation logger.Rotation
	Cgroup   string  // the directory of the cgroup in which a logger counts as the container's work; empty: none
	Stream   *Stream `json:",omitempty"` // nil unless a client gets the output too
}

const logScheme = "mezzo-log:"

// URI returns l as the field Stdout of containerd's call Create.
func (l Log) URI() string {
	text, _ := json.Marshal(l) // it has only strings and numbers
	return logScheme + string(text)
}

func parseLog(uri string) (l Log, err error) {
	text, ok := strings.CutPrefix(uri, logScheme)
	if !ok {
		return l, fmt.Errorf("the output %q does not begin with %q: only a mezzo agent can use this shim", uri, logScheme)
	}
	return l, json.Unmarshal([]byte(text), &l)
}

// A shim copies this much of a container's output itself, where no cgroup of the container pays for it. A write counts as at least
// minWriteBytes, because a small one costs about as much CPU time.
const (
	freeBytesPerSecond = 32 << 10
	freeBurstBytes     = 1 << 20
	minWriteBytes      = 1 << 10
)

// loggerRetry is how long a container's output waits after its logger has failed.
const loggerRetry = 100 * time.Millisecond

// output copies one container's output to its sandbox.
type output struct {
	*host
	log     Log
	files   *logger.Output
	sources [2]int // descriptors of stdout and stderr, which output owns

	stop     chan struct{} // close it to drop the rest
	complete chan struct{} // closed when the copying has ended, and all descriptors are closed
}

// copy copies until the container has closed both streams, or o.stop is closed.
func (o *output) copy() {
	defer close(o.complete)
	defer o.close()
	free := rate.NewLimiter(freeBytesPerSecond, freeBurstBytes)
	for {
		ended, err := o.copyWhile(func(n int) bool { return free.AllowN(time.Now(), max(n, minWriteBytes)) })
		if ended {
			return
		}
		if err == nil && o.runLogger() {
			return
		}
		select { // The machine is out of processes, memory or descriptors, or the logger was killed. That must only slow the container.
		case <-o.stop:
			return
		case <-time.After(loggerRetry):
		}
	}
}

// copyWhile copies in this process, as logger.Reader.CopyTo does.
func (o *output) copyWhile(goOn func(n int) bool) (ended bool, err error) {
	in, err := logger.NewReader(o.sources[0], o.sources[1])
	if err != nil {
		return false, err
	}
	defer in.Close()
	result := make(chan bool)
	go func() { result <- in.CopyTo(o.files, goOn) }()
	select {
	case ended = <-result:
	case <-o.stop:
		in.Close()
		ended = <-result
	}
	return ended, nil
}

// runLogger hands the output to a logger, and waits for its exit. It returns false if the caller must go on copying.
func (o *output) runLogger() (ended bool) {
	null := o.null.Fd()
	args, fds := o.files.Handover(o.sources[0], o.sources[1], int(null), o.log.Cgroup)
	env := append([]string{"GOMAXPROCS=1"}, bootstrap.Environment...) // its threads count in the container's cgroup
	process, err := o.children.start("/proc/self/exe", args, env, append([]uintptr{null, null, os.Stderr.Fd()}, fds...))
	if err != nil {
		return false
	}
	o.files.Abandon()
	select {
	case <-process.exited:
		return process.code == 0 || o.files.Reopen() != nil
	case <-o.stop:
		_, _ = o.children.signal(process, syscall.SIGKILL) // the agent removes its cgroup, and waits for it there
		_ = o.files.Reopen()                               // marks the files as incomplete
		return true
	}
}

func (o *output) close() {
	o.files.Close()
	for _, fd := range o.sources {
		if fd >= 0 {
			syscall.Close(fd)
		}
	}
}

// newOutput opens the files for a container's output. The caller must set the sources, and then call copy or close.
func newOutput(h *host, uri string) (*output, error) {
	log, err := parseLog(uri)
	if err != nil {
		return nil, err
	}
	files, err := logger.Open(log.Sandbox, log.Rotation)
	if err != nil {
		return nil, err
	}
	return &output{
		host: h, log: log, files: files, sources: [2]int{-1, -1}, stop: make(chan struct{}), complete: make(chan struct{}),
	}, nil
}

// fromPipes makes two pipes the sources, and returns their other ends. The caller must close those, also after an error.
func (o *output) fromPipes() (ends [2]*os.File, _ error) {
	for i := range ends {
		var pipe [2]int
		if err := syscall.Pipe2(pipe[:], syscall.O_CLOEXEC); err != nil {
			return ends, os.NewSyscallError("pipe2", err)
		}
		o.sources[i], ends[i] = pipe[0], os.NewFile(uintptr(pipe[1]), "output")
	}
	return ends, nil
}

// fromTerminal makes the master of a terminal the source of stdout. There is no stderr.
func (o *output) fromTerminal(master *os.File) error {
	duplicate := func(i int, f *os.File) error {
		return control(f, func(fd int) (err error) {
			o.sources[i], err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
			return err
		})
	}
	return cmp.Or(duplicate(0, master), duplicate(1, o.null))
}
