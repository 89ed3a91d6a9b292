package lease

import (
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
)

func open(t *testing.T, dir string) *Table {
	t.Helper()
	table, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func TestLeaseThatRanOutStaysSo(t *testing.T) {
	dir := t.TempDir()
	table := open(t, dir)
	for name, from := range map[string]time.Duration{"late": Uptime() - time.Second, "unknown": 0, "future": Uptime() + time.Hour} {
		table.End("c")
		if err := table.Begin("c", from, time.Second); !errors.Is(err, ErrRunOut) {
			t.Errorf("%s launch: %v", name, err)
		}
		table.Renew(Uptime())
		if err := open(t, dir).Begin("c", Uptime(), time.Hour); !errors.Is(err, ErrRunOut) {
			t.Errorf("%s launch, after a renewal and a restart: %v", name, err)
		}
	}
}

func TestRenewalCountsFromTheRequest(t *testing.T) {
	dir, begin := t.TempDir(), Uptime()-2*time.Second
	if err := open(t, dir).Begin("c", begin, time.Hour); err != nil {
		t.Fatal(err)
	}
	table := open(t, dir)
	for _, from := range []time.Duration{begin + time.Second, begin, Uptime() + time.Hour} {
		table.Renew(from)
		if got := time.Duration(table.all["c"].deadline.Load()) - begin; got != time.Hour+time.Second {
			t.Errorf("after a renewal from %v, the lease ends after %v", from-begin, got)
		}
	}
}

// guardOf returns the process that traces pid.
func guardOf(t *testing.T, pid int) int {
	_, rest, _ := strings.Cut(status(pid), "TracerPid:")
	tracer, _ := strconv.Atoi(strings.Fields(rest)[0])
	if tracer == 0 {
		t.Fatal("the process has no guard")
	}
	return tracer
}

func status(pid int) string {
	text, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	return string(text)
}

// TestSignalFlood checks that a task can't make its guard work. A loaded machine only lowers the guard's share.
func TestSignalFlood(t *testing.T) {
	testenv.NeedRoot(t, "the guard traces a process that is not its child")
	table := open(t, t.TempDir())
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `trap : USR1; read go; i=0
		while [ $i -lt 8000 ]; do kill -USR1 $$; i=$((i+1)); done; echo; read end`)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start(), table.Begin("container", Uptime(), time.Hour)); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), cmd.Wait() }()
	if err := table.Guard(t.Context(), "container", cmd.Process.Pid); err != nil {
		t.Fatal(err)
	}
	clock := int32(^guardOf(t, cmd.Process.Pid)<<3 | 2) // as clock_getcpuclockid(3) computes it
	var before, after unix.Timespec
	began, beforeErr := Uptime(), unix.ClockGettime(clock, &before)
	_, inErr = in.Write([]byte("\n"))
	_, outErr = out.Read(make([]byte, 1))
	if err := errors.Join(beforeErr, inErr, outErr, unix.ClockGettime(clock, &after)); err != nil {
		t.Fatal(err)
	}
	if used, took := time.Duration(after.Nano()-before.Nano()), Uptime()-began; used > 20*time.Millisecond+took/25 {
		t.Errorf("the guard has used %v of CPU time in %v", used, took)
	}
}

func TestGuard(t *testing.T) {
	testenv.NeedRoot(t, "the guard traces a process that is not its child")
	send := func(t *testing.T, pid int, sig syscall.Signal) {
		if err := syscall.Kill(pid, sig); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		lease time.Duration
		fault func(t *testing.T, pid int)
		end   syscall.Signal
		why   string
	}{
		"no renewal":    {5 * time.Second, func(*testing.T, int) {}, syscall.SIGKILL, "its lease ran out"},
		"stopped guard": {5 * time.Second, func(t *testing.T, pid int) { send(t, guardOf(t, pid), syscall.SIGSTOP) }, syscall.SIGKILL, "ran out"},
		"killed guard":  {time.Hour, func(t *testing.T, pid int) { send(t, guardOf(t, pid), syscall.SIGKILL) }, syscall.SIGKILL, "was killed"},
		"signals arrive": {time.Hour, func(t *testing.T, pid int) {
			send(t, guardOf(t, pid), syscall.SIGTERM)
			send(t, pid, syscall.SIGSTOP)
			testenv.Until(t, "it stops", func() bool { return strings.Contains(status(pid), "stop") })
			send(t, pid, syscall.SIGCONT)
			testenv.Until(t, "it continues", func() bool { return strings.Contains(status(pid), "sleeping") })
			send(t, pid, syscall.SIGUSR1)
		}, syscall.SIGUSR1, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			table, cmd := open(t, t.TempDir()), exec.CommandContext(t.Context(), "sleep", "60")
			if err := errors.Join(cmd.Start(), table.Begin("container", Uptime(), c.lease)); err != nil {
				t.Fatal(err)
			}
			if err := table.Guard(t.Context(), "container", cmd.Process.Pid); err != nil {
				t.Fatal(err)
			}
			c.fault(t, cmd.Process.Pid)
			_ = cmd.Wait()
			sig, why := cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(), table.Explain("container")
			if sig != c.end || !strings.Contains(why, c.why) || (why == "") != (c.why == "") {
				t.Errorf("the process ended with %v, because %q; want %v, and %q", cmd.ProcessState, why, c.end, c.why)
			}
		})
	}
}
