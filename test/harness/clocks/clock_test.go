package clocks

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
)

const day = 24 * time.Hour

// TestMain runs as the patched program if its argument is "report". It then answers each line with what its clocks say, in days
// since its start: the wall clock, the monotonic clock, the uptime, the time of a new file, the time of the first such file, and
// whether a timer of ten days has fired.
func TestMain(m *testing.M) {
	if len(os.Args) != 2 || os.Args[1] != "report" {
		os.Exit(m.Run())
	}
	uptime := func() time.Duration {
		var t unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &t)
		return time.Duration(t.Nano())
	}
	days := func(d time.Duration) int { return int(d.Round(day) / day) }
	began, booted, timer, fired := time.Now(), uptime(), time.After(10*day), false
	for i, lines := 0, bufio.NewScanner(os.Stdin); lines.Scan(); i++ {
		soon := unix.NsecToTimespec(int64(uptime() + 20*time.Millisecond)) // also lets the coarse clock of files advance
		for errors.Is(unix.ClockNanosleep(unix.CLOCK_BOOTTIME, unix.TIMER_ABSTIME, new(soon), nil), unix.EINTR) {
		}
		f, _ := os.Create(fmt.Sprint(i))
		fresh, _ := f.Stat()
		first, _ := os.Stat("0")
		select {
		case <-timer:
			fired = true
		case <-time.After(20 * time.Millisecond):
		}
		fmt.Println(days(time.Now().Round(0).Sub(began)), days(time.Since(began)), days(uptime()-booted),
			days(fresh.ModTime().Sub(began)), days(first.ModTime().Sub(began)), fired)
	}
}

func TestClocksOfAPatchedProgram(t *testing.T) {
	if !Supported {
		testenv.Skip(t, "needs amd64")
	}
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	program, path := filepath.Join(dir, "program"), filepath.Join(dir, "clock")
	clock, err := Create(path)
	must(err, Patch("/proc/self/exe", program, path))
	cmd := exec.CommandContext(t.Context(), program, "report")
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	must(inErr, outErr, cmd.Start())
	answers := bufio.NewScanner(out)
	expect := func(when, want string) {
		t.Helper()
		fmt.Fprintln(in)
		if answers.Scan(); answers.Text() != want {
			t.Errorf("%s, the program reports %q, want %q", when, answers.Text(), want)
		}
	}
	expect("at first", "0 0 0 0 0 false")
	clock.Step(3650 * day)
	expect("after a step forward", "3650 0 0 3650 0 false")
	clock.Step(-4000 * day)
	expect("after a step back", "-350 0 0 -350 0 false")
	clock.Pass(400 * day)
	expect("after 400 days", "50 400 400 50 0 true")
	must(in.Close(), cmd.Wait())
}
