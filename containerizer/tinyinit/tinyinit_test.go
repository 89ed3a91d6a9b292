package tinyinit

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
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
	return startWith(t, true /* hasInput */, lifeline, command...)
}

// startWith is like start. Without input, stdin is /dev/null, as for a service.
func startWith(t *testing.T, hasInput bool, lifeline string, command ...string) running {
	t.Helper()
	env := []string{"PATH=/nowhere:/etc/passwd:/etc:/usr/bin:/bin", "GOMEMLIMIT=nonsense", "GODEBUG=inittrace=1"}
	cmd := exec.CommandContext(t.Context(), install(t), Args(lifeline, command, env)...)
	cmd.Env = env
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if !hasInput {
		cmd.Stdin = nil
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
	r := startWith(t, false /* hasInput */, "", sh(script)...)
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
	path, lifeline := newLifeline(t)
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
	start(t, path, "echo", "must not run without a writer").wantEnd(t, 137, "")
}

// newLifeline returns the path of a lifeline, and the agent's end.
func newLifeline(t *testing.T) (string, *os.File) {
	path := filepath.Join(t.TempDir(), "lifeline")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	lifeline, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lifeline.Close() })
	return path, lifeline
}

// TestHeldInput checks that only the agent's second byte ends the input, and not the loss of all other writers.
func TestHeldInput(t *testing.T) {
	path, lifeline := newLifeline(t)
	fmt.Fprint(lifeline, "1")
	r := start(t, path, sh(`read line; echo $line; timeout --foreground 0.2 cat || echo waits; cat; echo ended`)...)
	fmt.Fprintln(r.input, "half")
	r.input.Close()
	if got := r.line(t) + " " + r.line(t); got != "half waits" {
		t.Errorf("the command wrote %q", got)
	}
	fmt.Fprint(lifeline, "2")
	r.wantEnd(t, 0, "ended\n")
}

// TestNoFalseEndInPipeline checks that the last process of a pipeline does not take the death of the first for the end of its input.
// It is far below the init and in another session, as with su or sudo, and it ignores the stop signal.
func TestNoFalseEndInPipeline(t *testing.T) {
	last := filepath.Join(t.TempDir(), "a) b") // a name that confuses parsers of /proc/PID/stat
	const script = `#!/bin/sh
		trap '' TERM
		if [ $1 -gt 0 ]; then setsid -w "$0" $(($1-1)); exit; fi
		echo reads; read line; echo commits`
	if err := os.WriteFile(last, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // Under nohup, the pipeline would otherwise inherit that SIGHUP is ignored.
	defer signal.Reset(syscall.SIGHUP)
	pipeline := append(sh(`cat | "$0" 20; true`), last)
	for name, end := range map[string]syscall.Signal{"the lifeline is cut": syscall.SIGKILL, "an exec is interrupted": syscall.SIGHUP,
		"a task is stopped": syscall.SIGTERM} {
		t.Run(name, func(t *testing.T) {
			path, lifeline := newLifeline(t)
			if end == syscall.SIGTERM {
				path = ""
			}
			r := start(t, path, pipeline...)
			r.line(t)
			if end == syscall.SIGKILL {
				lifeline.Close()
			} else if err := r.Process.Signal(end); err != nil {
				t.Fatal(err)
			}
			r.wantEnd(t, 128+int(end), "")
		})
	}
}

// TestUpgraded checks that a replaced init still takes CAP_KILL from its command. The offset is that of release 0.3.0.
func TestUpgraded(t *testing.T) {
	for setting, dropKill := range []bool{false, true} {
		earlier := make([]byte, 5000)
		earlier[256+16] = byte(setting)
		if !bytes.Equal(Upgraded(earlier, false), Executable(dropKill)) {
			t.Errorf("the setting %t is lost", dropKill)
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
