package tinyinit

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// These tests run the init as an ordinary process. Those of package containerizer run it as PID 1.

// install writes the init to a file and returns its path.
func install(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "init")
	if err := os.WriteFile(path, Executable(true), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// running is an init that a test has started.
type running struct {
	*exec.Cmd
	input  io.WriteCloser
	output *bufio.Reader // stdout and stderr
}

// start runs a command under the init, in an environment that would upset a Go program.
func start(t *testing.T, lifeline string, command ...string) running {
	t.Helper()
	env := []string{"PATH=/nowhere:/etc/passwd:/etc:/usr/bin:/bin", "GOMEMLIMIT=nonsense", "GODEBUG=inittrace=1"}
	cmd := exec.CommandContext(t.Context(), install(t), Args(lifeline, command, env)...)
	cmd.Env = env
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := output.(*os.File).SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return running{cmd, input, bufio.NewReader(output)}
}

// line waits for the next line of output.
func (r running) line(t *testing.T) string {
	t.Helper()
	line, err := r.output.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(line)
}

// wantEnd waits for the init, and checks its exit code and the rest of the output.
func (r running) wantEnd(t *testing.T, code int, output string) {
	t.Helper()
	got, err := io.ReadAll(r.output)
	if err != nil {
		t.Fatalf("%v after the output %q", err, got)
	}
	if err := r.Wait(); r.ProcessState.ExitCode() != code || string(got) != output {
		t.Errorf("%v, output %q; want code %d and %q", err, got, code, output)
	}
}

func sh(script string) []string { return []string{"sh", "-c", script} }

func TestCommands(t *testing.T) {
	for _, tt := range []struct {
		name    string
		command []string
		code    int
		output  string
	}{
		{"exit code", sh("exit 255"), 255, ""},
		{"signal", sh("kill -TERM $$"), 143, ""},
		{"arguments", []string{"printf", "<%s>", "", "a b", ""}, 0, "<><a b><>"},
		{"environment", []string{"printenv", "GOMEMLIMIT"}, 0, "nonsense\n"},
		{"no blocked signals", []string{"grep", "SigBlk", "/proc/self/status"}, 0, "SigBlk:\t0000000000000000\n"},
		{"one thread", sh("grep Threads /proc/$PPID/status"), 0, "Threads:\t1\n"},
		{"erased arguments", sh("grep -c needle /proc/$PPID/cmdline"), 1, "0\n"},
		{"Ctrl-Z", sh("kill -TSTP 0; echo resumed"), 0, "resumed\n"},
		{"orphan", sh("p=$(sh -c 'exit 9 & echo $!'); while [ -e /proc/$p ]; do sleep 0.01; done"), 0, ""},
		{"missing", []string{"nonesuch"}, 127, "mezzo-init: cannot run nonesuch: the file or its interpreter does not exist\n"},
		{"not executable", []string{"group"}, 126, "mezzo-init: cannot run group: permission denied\n"},
	} {
		t.Run(tt.name, func(t *testing.T) { start(t, "", tt.command...).wantEnd(t, tt.code, tt.output) })
	}
}

// TestStopThroughShells checks that a server below two shells gets the stop signal exactly once,
// although the death of its sibling causes another sweep.
func TestStopThroughShells(t *testing.T) {
	const script = `server() {
		trap 'echo asked; asked=1' TERM
		echo $sibling
		until [ "$asked" ] && [ ! -e /proc/$sibling ]; do sleep 0.01; done
		sleep 0.1; echo saved
	}
	trap '' TERM; sleep 100 & sibling=$!; trap - TERM
	( (server); echo not reached ); echo not reached`
	r := start(t, "", sh(script)...)
	sibling, err := strconv.Atoi(r.line(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if got := r.line(t); got != "asked" {
		t.Errorf("the server wrote %q", got)
	}
	if err := syscall.Kill(sibling, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	r.wantEnd(t, 143, "saved\n")
}

// TestLifeline checks that a command's descendants are gone when the init has exited, even those
// that left its session.
func TestLifeline(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lifeline")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, path, "echo", "must not run without a writer").wantEnd(t, 137, "")

	lifeline, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, cut := range []bool{false, true} {
		r := start(t, path, sh(`(setsid sh -c 'setsid sleep 100 & echo $!; wait' 2>&- &); read line; exit 3`)...)
		daemon := r.line(t)
		if cut {
			lifeline.Close()
			r.wantEnd(t, 137, "")
		} else {
			fmt.Fprintln(r.input)
			r.wantEnd(t, 3, "")
		}
		if _, err := os.Stat("/proc/" + daemon); err == nil {
			t.Errorf("lifeline cut: %t: process %s is left", cut, daemon)
		}
	}
}

func TestIsInit(t *testing.T) {
	for command, want := range map[string]bool{
		"/init": true, "/init,nginx": true, "/usr/bin/tini,--,job": true, "entrypoint.sh,/sbin/init": true,
		"/bin/sh,-c,exec dumb-init job": true, "/bin/sh,-c,tini job; echo done": false,
		"/app/init": false, "terraform,init": false, "apt,install,tini": false, "/bin/sh,-c,": false,
	} {
		if got := IsInit(strings.Split(command, ",")); got != want {
			t.Errorf("IsInit(%s) = %t", command, got)
		}
	}
}

// BenchmarkStart measures the CPU time of a command with and without the init.
func BenchmarkStart(b *testing.B) {
	direct := []string{"/bin/true"}
	for name, args := range map[string][]string{"direct": direct, "init": append([]string{install(b)}, Args("", direct, nil)...)} {
		b.Run(name, func(b *testing.B) {
			var cpu time.Duration
			for b.Loop() {
				cmd := exec.Command(args[0], args[1:]...)
				if err := cmd.Run(); err != nil {
					b.Fatal(err)
				}
				cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
			}
			b.ReportMetric(float64(cpu.Microseconds())/float64(b.N), "CPU-µs/op")
		})
	}
}
