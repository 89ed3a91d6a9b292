package robust

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// waitTimeout bounds how long a test waits for an event or a response.
const waitTimeout = time.Minute

// daemon is a single mezzo process that a test started. Tests use it instead of native.Cluster when
// they need only a master, or expect the process to fail.
type daemon struct {
	t            testing.TB
	cmd          *exec.Cmd
	log          string        // path of the file that receives stdout and stderr
	done         chan struct{} // closed when the process exits
	exitExpected bool          // the test has waited for the exit with awaitExit
}

// start runs `mezzo args…` in the background, and calls stop when the test ends.
func start(t testing.TB, args ...string) *daemon {
	t.Helper()
	return startCommand(t, exec.Command(native.Binary(t), args...))
}

// startCommand is like start for a prepared command.
func startCommand(t testing.TB, cmd *exec.Cmd) *daemon {
	t.Helper()
	log, err := os.CreateTemp(t.TempDir(), "log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	d := &daemon{t: t, cmd: cmd, log: log.Name(), done: make(chan struct{})}
	d.cmd.Stdout, d.cmd.Stderr = log, log
	// Ignore the developer's MEZZO_MASTER. Disable authentication, so that hostile input reaches the
	// code under test instead of being rejected for lack of a login.
	d.cmd.Env = append(os.Environ(), "MEZZO_MASTER=", "MEZZO_INSECURE=true")
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = d.cmd.Wait()
		close(d.done)
	}()
	t.Cleanup(d.stop)
	return d
}

// output returns what the process has logged so far.
func (d *daemon) output() string {
	b, err := os.ReadFile(d.log)
	if err != nil {
		d.t.Fatal(err)
	}
	return string(b)
}

// awaitLog waits until the log contains text. It fails the test if the process exits first.
func (d *daemon) awaitLog(text string) {
	d.t.Helper()
	testenv.Until(d.t, "the log contains "+text, func() bool { return strings.Contains(d.output(), text) || d.hasExited() })
	if !strings.Contains(d.output(), text) {
		d.t.Fatalf("exited without logging %q:\n%s", text, d.output())
	}
}

func (d *daemon) hasExited() bool {
	select {
	case <-d.done:
		return true
	default:
		return false
	}
}

// awaitExit waits for the process to exit and returns its exit code.
func (d *daemon) awaitExit() int {
	d.t.Helper()
	testenv.Until(d.t, strings.Join(d.cmd.Args, " ")+" exits", d.hasExited)
	d.exitExpected = true
	return d.cmd.ProcessState.ExitCode()
}

// stop checks that the process is still running and exits cleanly on SIGTERM, unless the test
// expected it to exit earlier. It also fails the test if the log shows a crash, such as a panic.
func (d *daemon) stop() {
	if !d.exitExpected {
		if d.hasExited() {
			d.t.Errorf("mezzo %s exited unexpectedly: %v", strings.Join(d.cmd.Args[1:], " "), d.cmd.ProcessState)
		}
		_ = d.cmd.Process.Signal(syscall.SIGTERM)
		if code := d.awaitExit(); code != 0 {
			d.t.Errorf("mezzo %s: exit code %d after SIGTERM", strings.Join(d.cmd.Args[1:], " "), code)
		}
	}
	if crash := native.FindCrash([]byte(d.output())); crash != "" {
		d.t.Errorf("log of mezzo %s has %q", strings.Join(d.cmd.Args[1:], " "), crash)
	}
	if d.t.Failed() {
		d.t.Logf("log of mezzo %s:\n%s", strings.Join(d.cmd.Args[1:], " "), lastLines(d.output(), 60))
	}
}

func lastLines(s string, n int) string {
	lines := bytes.SplitAfter([]byte(s), []byte("\n"))
	return string(bytes.Join(lines[max(0, len(lines)-n):], nil))
}

// startMaster starts a master without agents and returns it with its listen address.
func startMaster(t testing.TB, args ...string) (d *daemon, addr string) {
	t.Helper()
	const keepAgents = "--max_agent_ping_timeouts=1000" // fake agents answer no pings, and must outlast a slow test
	d = start(t, append([]string{"master", "--ip=127.0.0.1", "--port=0", "--work_dir=" + t.TempDir(), keepAgents}, args...)...)
	return d, d.address()
}

// address waits until the master logs its listen address, and returns the address.
func (d *daemon) address() string {
	d.t.Helper()
	d.awaitLog(" addr=")
	_, rest, _ := strings.Cut(d.output(), " addr=")
	addr, _, _ := strings.Cut(rest, " ")
	return addr
}

// shortDir returns a temporary directory with a short path, because the length of a unix socket's
// path is limited.
func shortDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "mezzo")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// dial opens a TCP connection that is closed when the test ends.
func dial(t testing.TB, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// procStatus returns a field of /proc/PID/status, including its unit, such as "1024 kB".
func procStatus(t testing.TB, pid int, field string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("/proc", itoa(pid), "status"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if name, value, _ := strings.Cut(line, ":"); name == field {
			return strings.TrimSpace(value)
		}
	}
	t.Fatalf("no %s in the status of process %d", field, pid)
	return ""
}
