package native

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// Process is a daemon that a test can kill and start again. When the test ends, the process is stopped, and its log
// is checked for crashes.
type Process struct {
	Bin  string   // the binary of the next Start
	Args []string // the arguments of the next Start
	// Strict fails the test unless the process runs to the end and then exits cleanly, or the test has waited for its exit.
	Strict bool

	tb      testing.TB
	env     []string // added to the test's environment
	log     string   // path of the file to which all runs append their output
	cmd     *exec.Cmd
	done    chan struct{} // closed when the current run exits
	awaited bool          // the test has waited for the exit of the current run
}

// Launch starts `mezzo args…`. Most tests are not about authentication, so it is off, unless a flag or
// MEZZO_INSECURE turns it on.
func Launch(tb testing.TB, args ...string) *Process {
	tb.Helper()
	return LaunchAs(tb, Binary(tb), args...)
}

// LaunchAs is like Launch, but runs the binary bin.
func LaunchAs(tb testing.TB, bin string, args ...string) *Process {
	tb.Helper()
	p := &Process{Bin: bin, Args: args, log: filepath.Join(tb.TempDir(), "log")}
	if _, isSet := os.LookupEnv("MEZZO_INSECURE"); !isSet {
		p.env = []string{"MEZZO_INSECURE=true"}
	}
	return p.launch(tb)
}

// launch starts the first run.
func (p *Process) launch(tb testing.TB) *Process {
	tb.Helper()
	p.tb = tb
	p.Start()
	tb.Cleanup(p.finish)
	return p
}

// Start starts a new run. The previous one must have exited.
func (p *Process) Start() {
	p.tb.Helper()
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		p.tb.Fatal(err)
	}
	defer log.Close()
	cmd, done := exec.Command(p.Bin, p.Args...), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = slices.Concat(os.Environ(), []string{"MEZZO_MASTER="}, diskEnv(p.Args), p.env) // ignore the developer's master
	if err := cmd.Start(); err != nil {
		p.tb.Fatal(err)
	}
	p.cmd, p.done, p.awaited = cmd, done, false
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		close(done)
	}()
}

func (p *Process) String() string { return "mezzo " + strings.Join(p.Args, " ") }

// PID returns the process ID of the current run.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal to the process, unless it has exited.
func (p *Process) Signal(s os.Signal) { _ = p.cmd.Process.Signal(s) }

// Exited reports whether the current run has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Wait returns the exit code, or -1 if a signal ended the process. After testenv.Timeout, it fails the test and
// kills the process.
func (p *Process) Wait() int {
	p.tb.Helper()
	p.awaited = true
	select {
	case <-p.done:
	case <-time.After(testenv.Timeout):
		p.tb.Errorf("%v did not exit within %v", p, testenv.Timeout)
		p.Signal(syscall.SIGKILL)
		<-p.done
	}
	return p.cmd.ProcessState.ExitCode()
}

// Kill sends SIGKILL, and waits for the exit.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	p.Wait()
}

// Stop sends SIGTERM, and returns the exit code.
func (p *Process) Stop() int {
	p.Signal(syscall.SIGCONT) // in case the test has suspended it
	p.Signal(syscall.SIGTERM)
	return p.Wait()
}

// Restart stops the process, and starts it again with new arguments.
func (p *Process) Restart(args ...string) {
	p.tb.Helper()
	p.Stop()
	p.Args = args
	p.Start()
}

// Log returns the output of all runs so far.
func (p *Process) Log() string {
	log, err := os.ReadFile(p.log)
	if err != nil {
		p.tb.Error(err)
	}
	return string(log)
}

// AwaitLog waits until the log contains text. It fails the test if the process exits first.
func (p *Process) AwaitLog(text string) {
	p.tb.Helper()
	p.until("the log contains "+text, func() bool { return strings.Contains(p.Log(), text) })
}

// until is like testenv.Until, but fails the test as soon as the process exits.
func (p *Process) until(what string, ok func() bool) {
	p.tb.Helper()
	testenv.Until(p.tb, what, func() bool {
		exited := p.Exited()
		met := ok()
		if exited && !met {
			p.tb.Fatalf("%v exited while the test waited for: %s", p, what)
		}
		return met
	})
}

// finish stops the process at the end of the test. If the test has failed, it prints the end of the log.
func (p *Process) finish() {
	strict := p.Strict && !p.awaited
	if !p.awaited && p.Exited() { // a process that somebody has killed leaves no line in its log
		p.tb.Logf("%v (PID %d) has ended by itself: %v", p, p.PID(), p.cmd.ProcessState)
	}
	if strict && p.Exited() {
		p.tb.Errorf("%v exited unexpectedly: %v", p, p.cmd.ProcessState)
	} else if code := p.Stop(); strict && code != 0 {
		p.tb.Errorf("%v: exit code %d after SIGTERM", p, code)
	}
	log := p.Log()
	if crash := FindCrash([]byte(log)); crash != "" {
		p.tb.Errorf("the log of %v shows a crash: %s", p, crash)
	}
	if p.tb.Failed() {
		p.tb.Logf("the log of %v ends with:\n%s", p, log[max(0, len(log)-12<<10):])
	}
}

// FindCrash searches a log for signs of a crash, such as a panic or a data race report. It returns
// an excerpt around the match, or "" if there is none.
func FindCrash(log []byte) string {
	for _, sign := range []string{"panic", "fatal error:", "DATA RACE", "\ngoroutine "} {
		if i := bytes.Index(log, []byte(sign)); i >= 0 {
			return string(log[max(0, i-200):min(len(log), i+400)])
		}
	}
	return ""
}
