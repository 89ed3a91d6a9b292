package netns

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
)

// Process is a program that runs, or ran, on a host. Any goroutine may call its methods.
type Process struct {
	Stdout, Stderr testenv.Output

	cmd  *exec.Cmd
	done chan struct{} // closed when the process has ended or could not start
}

// Spawn starts a program on the host. If that fails, the Process has ended with the error on its
// Stderr. Any goroutine may call Spawn while the host has power.
func (h *Host) Spawn(argv ...string) *Process {
	p := &Process{}
	p.start(h, &p.Stdout, &p.Stderr, argv)
	return p
}

func (p *Process) start(h *Host, stdout, stderr io.Writer, argv []string) {
	p.cmd = exec.Command("nsenter", append([]string{"--target", strconv.Itoa(h.pid), "--net", "--mount", "--uts", "--ipc"}, argv...)...)
	p.cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + h.net.Dir + "/home/" + h.Name}
	p.cmd.Stdout, p.cmd.Stderr = stdout, stderr
	p.cmd.WaitDelay = 10 * time.Second // children that stay may keep the pipes open
	p.done = make(chan struct{})
	started := make(chan struct{})
	go func() {
		defer close(p.done)
		err := startInPIDNamespace(p.cmd, h.pid)
		close(started)
		if err != nil {
			fmt.Fprintln(stderr, err)
			return
		}
		_ = p.cmd.Wait() // ProcessState has the result
	}()
	<-started
}

// startInPIDNamespace starts cmd in the PID namespace of another process. nsenter could do that
// only with a fork, and signals would then go to nsenter. The calling goroutine stays locked to its
// changed thread, which ends with it.
func startInPIDNamespace(cmd *exec.Cmd, pid int) error {
	runtime.LockOSThread()
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/pid", pid))
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWPID); err != nil {
		return err
	}
	return cmd.Start()
}

// Signal sends a signal to the process, unless it has ended.
func (p *Process) Signal(s syscall.Signal) {
	if p.cmd.Process != nil {
		_ = p.cmd.Process.Signal(s)
	}
}

// Ended reports whether the process has ended.
func (p *Process) Ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Wait returns the exit code, or -1 if a signal ended the process. It kills a process that still
// runs after testenv.Timeout.
func (p *Process) Wait() int {
	defer time.AfterFunc(testenv.Timeout, func() { p.Signal(syscall.SIGKILL) }).Stop()
	<-p.done
	return p.cmd.ProcessState.ExitCode()
}

// Output returns what the process has written so far: first stdout, then stderr.
func (p *Process) Output() string { return p.Stdout.String() + p.Stderr.String() }

// Run runs a program on the host and returns its stdout. The program must succeed.
func (h *Host) Run(argv ...string) string {
	h.net.t.Helper()
	p := h.Spawn(argv...)
	if code := p.Wait(); code != 0 {
		h.net.t.Fatalf("%s: %s: exit code %d\n%s", h, strings.Join(argv, " "), code, p.Output())
	}
	return p.Stdout.String()
}

// Sh is like Run for a shell script.
func (h *Host) Sh(script string) string {
	h.net.t.Helper()
	return h.Run("sh", "-ec", script)
}

// Find returns the output of `find root expression`. Unlike find, it tolerates files that vanish meanwhile.
func (h *Host) Find(root, expression string) string {
	h.net.t.Helper()
	return h.Sh(testenv.Find(root, expression))
}

// Processes returns the ID and command line of each process of the host whose command line matches
// an extended regular expression, one per line.
func (h *Host) Processes(pattern string) string {
	h.net.t.Helper()
	p := h.Spawn("pgrep", "--list-full", "--full", pattern)
	if p.Wait() != 0 && p.Stderr.String() != "" {
		h.net.t.Fatalf("%s: pgrep %s: %s", h, pattern, p.Output())
	}
	return p.Stdout.String()
}
