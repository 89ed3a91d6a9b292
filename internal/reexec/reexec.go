// Package reexec starts this program again as a helper process: to work with fewer privileges, within limits of its own, or while
// the agent is down.
//
// A package declares its Helper, and takes the process over before the program does anything else:
//
//	var helper = reexec.Helper{Name: "mezzo-example", Lifetime: reexec.Attached, Procs: 1}
//
//	func init() {
//		if helper.IsThisProcess() {
//			os.Exit(run())
//		}
//	}
//
// A helper always runs its parent's release, also after an upgrade has replaced the file. It gets nothing of the parent's
// environment, which may have secrets. A later release finds a surviving helper through a file or a socket of that helper's
// package, never through this one.
package reexec

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// Lifetime says what ends a helper.
type Lifetime int

const (
	// Attached helpers are killed when the parent dies. One that changes its user, or has a PID namespace of its own, must ask for
	// that itself, with PR_SET_PDEATHSIG.
	Attached Lifetime = iota
	// Detached helpers outlive the parent. They also outlive its systemd unit if Options.Place moves them to another cgroup.
	Detached
	// Scoped helpers are detached, and get a systemd scope of their own if the machine runs systemd.
	Scoped
)

// Helper describes one kind of helper process.
type Helper struct {
	Name        string // as ps shows it
	Description string // of a Scoped helper, as systemctl shows it
	Lifetime    Lifetime
	Procs       int      // its GOMAXPROCS
	Properties  []string // of a Scoped helper's systemd scope, such as "CPUWeight=200"
}

// systemd-run can't set a program's name. So the name of a Scoped helper is its first argument, and this variable tells it from
// a user's command.
const scopedVariable = "MEZZO_SIDECAR=1"

// IsThisProcess reports whether Start has started this process as h.
func (h Helper) IsThisProcess() bool {
	if h.Lifetime == Scoped {
		return len(os.Args) > 1 && os.Args[1] == h.Name && slices.Contains(os.Environ(), scopedVariable)
	}
	return len(os.Args) > 0 && os.Args[0] == h.Name
}

// Options has what differs between the processes of one Helper. All fields are optional.
type Options struct {
	Args       []string
	Env        []string
	Files      []*os.File // its descriptors from 3 on; any may be nil
	Stderr     io.Writer
	Namespaces uintptr // flags of clone(2)
	// Place moves the process to its cgroup. The process runs meanwhile, so it should wait for its input.
	Place func(pid int) error
	// NoScope starts a Scoped helper without systemd, after that has failed.
	NoScope bool
}

// Process is a helper that has started. The caller must call Stop or Release.
type Process struct {
	Stdin  io.WriteCloser
	Stdout io.ReadCloser

	cmd    *exec.Cmd
	exited chan struct{}
}

// stderrDelay is how long the children of a helper may keep its stderr open after its exit.
const stderrDelay = 5 * time.Second

func (h Helper) command(o Options) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe")
	if h.Lifetime == Scoped {
		if scope := Scope(h.Description, h.Properties...); scope != nil && !o.NoScope {
			cmd = exec.Command(scope[0], append(scope[1:], fmt.Sprintf("/proc/%d/exe", os.Getpid()))...)
		}
		cmd.Args, cmd.Env = append(cmd.Args, h.Name), []string{scopedVariable}
	} else {
		cmd.Args = []string{h.Name}
	}
	cmd.Args = append(cmd.Args, o.Args...)
	cmd.Env = slices.Concat(cmd.Env, o.Env, []string{fmt.Sprint("GOMAXPROCS=", h.Procs)})
	cmd.ExtraFiles, cmd.Stderr, cmd.WaitDelay = o.Files, o.Stderr, stderrDelay
	// Either way it leaves the parent's process group, because Ctrl-C in a terminal is for the parent.
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: o.Namespaces, Setpgid: h.Lifetime == Attached, Setsid: h.Lifetime != Attached}
	if h.Lifetime != Attached {
		cmd.Dir = "/" // so that it keeps no file system busy
	} else if o.Namespaces&syscall.CLONE_NEWPID == 0 { // there, Go would take the parent for dead
		cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	return cmd
}

// Start starts a process. After an error, none is left.
func (h Helper) Start(o Options) (*Process, error) {
	// The pipes of package exec would close at the exit, before the caller has read all.
	inRead, inWrite, inErr := os.Pipe()
	outRead, outWrite, outErr := os.Pipe()
	p := &Process{Stdin: inWrite, Stdout: outRead, cmd: h.command(o), exited: make(chan struct{})}
	p.cmd.Stdin, p.cmd.Stdout = inRead, outWrite
	defer inRead.Close() // After an error it is nil, which Close accepts.
	defer outWrite.Close()
	err := errors.Join(inErr, outErr)
	if err == nil {
		started := make(chan error)
		go p.run(o.Place, started)
		err = <-started
	}
	if err != nil {
		p.Release()
		return nil, err
	}
	return p, nil
}

// run starts the process, sends the outcome to started, and waits for the exit.
func (p *Process) run(place func(pid int) error, started chan<- error) {
	defer close(p.exited)
	runtime.LockOSThread() // The kernel takes the end of this thread for the parent's death.
	defer runtime.UnlockOSThread()
	if err := p.cmd.Start(); err != nil {
		started <- err
		return
	}
	if place != nil {
		if err := place(p.PID()); err != nil {
			p.Kill()
			_ = p.cmd.Wait() // it was killed
			started <- err
			return
		}
	}
	started <- nil
	_ = p.cmd.Wait() // see Wait
}

// PID returns the ID of the process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Kill kills the process, unless it has exited. It does not wait.
func (p *Process) Kill() { _ = p.cmd.Process.Kill() }

// Release closes the pipes, which ends all reads and writes on them, and lets the process run on. It may be repeated.
func (p *Process) Release() { _, _ = p.Stdin.Close(), p.Stdout.Close() }

// Wait returns how the process has ended, once it has.
func (p *Process) Wait() *os.ProcessState {
	<-p.exited
	return p.cmd.ProcessState
}

// Stop closes the process's input, kills it if it still runs after grace, and is then like Wait and Release. It may be repeated.
func (p *Process) Stop(grace time.Duration) *os.ProcessState {
	defer p.Release()
	_ = p.Stdin.Close() // a pipe has nothing to flush
	late := time.AfterFunc(grace, p.Kill)
	defer late.Stop()
	return p.Wait()
}

// MoveToCgroup moves a process to the cgroup in dir.
func MoveToCgroup(dir string, pid int) error {
	return os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0)
}

// Scope returns the beginning of a command line that runs a program in a systemd scope of its own, or nil if the machine does not run
// systemd. When systemd stops a unit, it kills all processes in that unit's cgroup. systemd-run becomes the program, which so
// keeps the process ID and the descriptors.
//
// At a shutdown, the scope stops after the tasks and before the file systems. Scope also returns nil once a shutdown has begun,
// because systemd then starts no unit.
func Scope(description string, properties ...string) []string {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return nil
	}
	if state, _ := exec.Command("systemctl", "is-system-running").Output(); string(state) == "stopping\n" { // most states are errors
		return nil
	}
	line := []string{"systemd-run", "--scope", "--quiet", "--collect", "--slice=mezzo.slice", "--description=mezzo's " + description}
	for _, p := range append([]string{"Before=mezzo-shutdown.service", "After=local-fs.target"}, properties...) {
		line = append(line, "-p", p)
	}
	return append(line, "--")
}
