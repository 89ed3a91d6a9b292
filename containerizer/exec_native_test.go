package containerizer_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/wire/grant"
	"mezzo/containerizer"
	"mezzo/internal/testenv"
)

// newTestbed (native_test.go) provides a Containerizer with a real containerd. Its spec method returns
// a Spec that runs a shell command in a busybox image, with the sandbox as its working directory.
// The image has a user "app" with UID 1000.

// TestExec checks the streams, exit codes, terminals and signals of processes that Exec starts, and
// that no pipes are left behind. All subtests share one real container.
func TestExec(t *testing.T) {
	b := newTestbed(t)
	s := b.spec(t, "sleep 1000")
	s.Env = []string{"COLOR=blue"} // inherited in the "environment" case of testCommands
	if _, err := b.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	e := execTestbed{testbed: b, ctx: ctx, id: s.ID}
	e.testCommands(t)
	t.Run("no such command", e.testNoSuchCommand)
	t.Run("terminal", e.testTerminal)
	t.Run("slow reader", e.testSlowReader)
	t.Run("failed input", e.testFailedInput)
	t.Run("signal and close", e.testSignalAndClose)
	t.Run("many", e.testMany)
	t.Run("sockets", e.testSockets)
	t.Run("OOM score", e.testOOMScore)
	t.Run("the container ends", e.testContainerEnds) // last, because it kills the container
	if left, err := os.ReadDir(b.ExecDir()); err != nil || len(left) > 0 {
		t.Errorf("leftover pipes: %v, %v", left, err)
	}
	if err := b.Destroy(ctx, s.ID); err != nil {
		t.Error(err)
	}
}

// execTestbed is the running container that the parts of TestExec share.
type execTestbed struct {
	*testbed
	ctx context.Context // bounds the whole test
	id  ids.ContainerID
}

func shellExec(script string) containerizer.ExecSpec {
	return containerizer.ExecSpec{Shell: true, Value: script, Grant: grant.Everything()}
}

// run runs a process to completion with the given input, and returns its exit code and output.
func (b execTestbed) run(t *testing.T, spec containerizer.ExecSpec, stdin io.Reader) (code int, stdout, stderr string) {
	t.Helper()
	var out, errOut testenv.Output
	spec.Grant = grant.Everything()
	x, err := b.Exec(b.ctx, b.id, spec, containerizer.Streams{Stdin: stdin, Stdout: &out, Stderr: &errOut})
	if err != nil {
		t.Fatal(err)
	}
	code, unknown, err := x.Wait(b.ctx)
	if err != nil || unknown {
		t.Fatal(unknown, err)
	}
	if err := x.Close(b.ctx); err != nil {
		t.Error(err)
	}
	return code, out.String(), errOut.String()
}

// testSockets finds the socket of a server that has left the shell which started it.
func (b execTestbed) testSockets(t *testing.T) {
	x, err := b.Exec(b.ctx, b.id, shellExec("(busybox nc -l -p 0 -e true &); sleep 1000"), containerizer.Streams{})
	if err != nil {
		t.Fatal(err)
	}
	for found := []uint32(nil); len(found) == 0; {
		if found, err = b.ExecSockets(b.ctx, b.id); err != nil || b.ctx.Err() != nil {
			t.Fatal("found no socket:", err)
		}
	}
	if err := x.Close(b.ctx); err != nil {
		t.Fatal(err)
	}
	if found, err := b.ExecSockets(b.ctx, b.id); err != nil || len(found) > 0 {
		t.Errorf("after the end of the process: got %v, %v", found, err)
	}
}

func (b execTestbed) testCommands(t *testing.T) {
	big := strings.Repeat("0123456789abcde\n", 40_000) // 640 kB, far more than a pipe holds
	for _, row := range []struct {
		name           string
		spec           containerizer.ExecSpec
		in             io.Reader
		code           int
		stdout, stderr string
	}{
		{"streams and code", shellExec("echo out; echo err >&2; exit 7"), nil, 7, "out\n", "err\n"},
		{"no input", shellExec("cat; echo end"), nil, 0, "end\n", ""},
		{"input", shellExec("cat"), strings.NewReader("a\nb\n"), 0, "a\nb\n", ""},
		{"large input", shellExec("cat"), strings.NewReader(big), 0, big, ""},
		{"environment", containerizer.ExecSpec{
			Shell: true, Value: "echo $COLOR $MORE; pwd; id -u", Env: []string{"MORE=x"}, WorkingDir: "/bin",
			User: "app",
		}, nil, 0, "blue x\n/bin\n1000\n", ""},
		{"killed", shellExec("kill -9 $$"), nil, 128 + int(syscall.SIGKILL), "", ""},
		{"background child keeps stdout open", shellExec("sleep 1000 & echo done"), nil, 0, "done\n", ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			code, stdout, stderr := b.run(t, row.spec, row.in)
			if code != row.code || stdout != row.stdout || stderr != row.stderr {
				t.Errorf("code %d, stdout of %d bytes %.60q, stderr %.60q", code, len(stdout), stdout, stderr)
			}
		})
	}
}

// TestNullOfHost attacks the host's /dev/null, which processes get as their input. A container's root without a user namespace
// could change its mode, and an older crun would give it to the container's user. The test changes no mode even if it fails.
func TestNullOfHost(t *testing.T) {
	null := func() (st syscall.Stat_t) {
		if err := syscall.Stat(os.DevNull, &st); err != nil {
			t.Fatal(err)
		}
		return st
	}
	b := execTestbed{testbed: newTestbed(t), ctx: t.Context()}
	for _, mode := range []string{containerizer.UsersOff, containerizer.UsersAuto} {
		b.userNamespaces = mode
		b.Containerizer = b.restart(t)
		before, s := null(), b.spec(t, "sleep 1000")
		b.id = s.ID
		if _, err := b.Launch(b.ctx, s); err != nil {
			t.Fatal(err)
		}
		attack := fmt.Sprintf("test -c /dev/stdin && cat /dev/stdin && ! chmod %o /dev/stdin", before.Mode&0o777)
		if code, _, stderr := b.run(t, shellExec(attack), nil); code != 0 || null().Uid != before.Uid {
			t.Errorf("user namespaces %s: code %d, %q; the owner was %d, and is %d", mode, code, stderr, before.Uid, null().Uid)
		}
		if err := b.Destroy(b.ctx, s.ID); err != nil {
			t.Error(err)
		}
	}
}

func (b execTestbed) testNoSuchCommand(t *testing.T) {
	if _, err := b.Exec(b.ctx, b.id, containerizer.ExecSpec{Value: "true"}, containerizer.Streams{}); !errors.Is(err, errs.Forbidden) {
		t.Errorf("a process without a grant: got %v, want errs.Forbidden", err)
	}
	_, err := b.Exec(b.ctx, b.id, containerizer.ExecSpec{Value: "nonesuch", Grant: grant.Everything()}, containerizer.Streams{})
	if command := (*containerizer.CommandError)(nil); !errors.As(err, &command) || command.Code != 127 {
		t.Errorf("got %v; want a CommandError with code 127 (command not found)", err)
	}
	if code := reasons.Of(err); code != reasons.CommandNotFound {
		t.Errorf("%v has the reason code %q; want command_not_found", err, code)
	}
}

func (b execTestbed) testTerminal(t *testing.T) {
	var out testenv.Output
	in, keys := io.Pipe()
	x, err := b.Exec(b.ctx, b.id, containerizer.ExecSpec{
		Grant: grant.Everything(),
		Value: "sh", TTY: &containerizer.Window{Rows: 33, Columns: 111},
	}, containerizer.Streams{Stdin: in, Stdout: &out})
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(keys, "stty size\n")
	testenv.Until(t, "the terminal has its size", func() bool { return strings.Contains(out.String(), "33 111") })
	if err := x.Resize(b.ctx, containerizer.Window{Rows: 44, Columns: 122}); err != nil {
		t.Error(err)
	}
	fmt.Fprint(keys, "stty size; exit 4\n")
	if code, _, err := x.Wait(b.ctx); code != 4 || err != nil || !strings.Contains(out.String(), "44 122") {
		t.Errorf("code %d, %v, output %q; want code 4 and the new size", code, err, out.String())
	}
	keys.Close() // or x.Close would wait for its read of the input
	if err := x.Close(b.ctx); err != nil {
		t.Error(err)
	}
}

// pager is a writer whose first Write takes longer than containerizer.DrainTimeout.
type pager struct {
	testenv.Output
	first sync.Once
}

func (p *pager) Write(data []byte) (int, error) {
	p.first.Do(func() { <-time.After(2 * containerizer.DrainTimeout) })
	return p.Output.Write(data)
}

// testSlowReader checks that Wait returns only after a slow reader has got all output of a process that has exited.
func (b execTestbed) testSlowReader(t *testing.T) {
	const size = 60_000 // It fits into the pipes, so the process exits at once.
	var out pager
	x, err := b.Exec(b.ctx, b.id, shellExec(fmt.Sprint("head -c ", size, " /dev/zero")), containerizer.Streams{Stdout: &out})
	if err != nil {
		t.Fatal(err)
	}
	if code, _, err := x.Wait(b.ctx); code != 0 || err != nil || len(out.String()) != size {
		t.Errorf("code %d, %v, %d bytes of output; want code 0 and %d bytes", code, err, len(out.String()), size)
	}
	if err := x.Close(b.ctx); err != nil {
		t.Error(err)
	}
}

// testFailedInput checks that an error of the input does not look like its end.
func (b execTestbed) testFailedInput(t *testing.T) {
	var out testenv.Output
	input := io.MultiReader(strings.NewReader("half\n"), iotest.ErrReader(io.ErrClosedPipe))
	x, err := b.Exec(b.ctx, b.id, shellExec("read line; timeout 1 cat || echo $line waits"), containerizer.Streams{Stdin: input, Stdout: &out})
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = x.Wait(b.ctx)
	if err = errors.Join(err, x.Close(b.ctx)); err != nil || out.String() != "half waits\n" {
		t.Errorf("got %q and %v", out.String(), err)
	}
}

// TestExecInputOutlivesShim kills the shim while containerd is down, so that nobody kills the commands. One command has got half of its
// input, and must wait for the rest. The other has not yet read its input, which is larger than a pipe, and must get all of it.
func TestExecInputOutlivesShim(t *testing.T) {
	b := newTestbed(t)
	m := b.launchIn(t, "a", "sleep 1000")
	// The container has an earlier release's init, which is no program here. Its PID 1 keeps the file that it has started from.
	init := filepath.Join(b.dir, "state", "init", string(m.ID), "init")
	if err := errors.Join(os.Remove(init), os.WriteFile(init, make([]byte, 5000), 0o555)); err != nil {
		t.Fatal(err)
	}
	const size = 100_000
	rest, more := io.Pipe()
	defer more.Close()
	var half, whole testenv.Output
	for _, row := range []struct {
		script string
		in     io.Reader
		out    io.Writer
	}{
		{"read line; echo $line; " + awaitGate + "timeout 1 cat || echo waits", io.MultiReader(strings.NewReader("half\n"), rest), &half},
		{awaitGate + fmt.Sprintf("head -c %d | wc -c", size), strings.NewReader(strings.Repeat("x", size)), &whole},
	} {
		x, err := b.Exec(t.Context(), m.ID, shellExec(row.script), containerizer.Streams{Stdin: row.in, Stdout: row.out})
		if err != nil {
			t.Fatal(err)
		}
		defer x.Close(t.Context())
	}
	testenv.Until(t, "the command reads", func() bool { return half.String() == "half\n" })
	b.daemon.Crash(t)
	if err := syscall.Kill(m.shim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the shim has ended", func() bool { return hasEnded(m.shim) })
	openGate(t, m.Spec)
	testenv.Until(t, "the second command has counted", func() bool { return whole.String() != "" })
	if got := strings.TrimSpace(whole.String()); got != fmt.Sprint(size) {
		t.Fatalf("the second command has got %s of %d bytes", got, size)
	}
	testenv.Until(t, "the first command waits for more input", func() bool { return half.String() == "half\nwaits\n" })
	b.daemon.Revive(t)
	b.end(t, m)
}

// testSignalAndClose checks that Signal reaches the process, and that Close works on a running
// process and is idempotent.
func (b execTestbed) testSignalAndClose(t *testing.T) {
	var out testenv.Output
	x, err := b.Exec(b.ctx, b.id, shellExec("trap 'echo got it' USR1; echo up; while :; do sleep 0.1; done"),
		containerizer.Streams{Stdout: &out})
	if err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the shell is up", func() bool { return out.String() == "up\n" })
	if err := x.Signal(b.ctx, syscall.SIGUSR1); err != nil {
		t.Error(err)
	}
	testenv.Until(t, "the shell has handled SIGUSR1", func() bool { return strings.Contains(out.String(), "got it") })
	for range 2 {
		if err := x.Close(b.ctx); err != nil {
			t.Error(err)
		}
	}
}

// testMany checks that concurrent processes each get their own output.
func (b execTestbed) testMany(t *testing.T) {
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			var out testenv.Output
			x, err := b.Exec(b.ctx, b.id, shellExec(fmt.Sprint("echo ", i)), containerizer.Streams{Stdout: &out})
			if err != nil {
				t.Error(err)
				return
			}
			if _, _, err := x.Wait(b.ctx); err != nil || out.String() != fmt.Sprintln(i) {
				t.Errorf("process %d wrote %q, %v", i, out.String(), err)
			}
			if err := x.Close(b.ctx); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// testContainerEnds checks that an extra process dies with its container, and that Exec fails
// afterwards.
func (b execTestbed) testContainerEnds(t *testing.T) {
	x, err := b.Exec(b.ctx, b.id, shellExec("sleep 1000"), containerizer.Streams{})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Signal(b.ctx, b.id, syscall.SIGKILL); err != nil {
		t.Error(err)
	}
	code, unknown, err := x.Wait(b.ctx)
	killedOrUnknown := code == 128+int(syscall.SIGKILL) || unknown
	if err != nil || !killedOrUnknown {
		t.Errorf("Wait = %d, unknown %t, %v; want death by SIGKILL or an unknown code", code, unknown, err)
	}
	if err := x.Close(b.ctx); err != nil {
		t.Error(err)
	}
	if _, err := b.Wait(b.ctx, b.id); err != nil {
		t.Error(err)
	}
	if _, err := b.Exec(b.ctx, b.id, shellExec("true"), containerizer.Streams{}); !errors.Is(err, errs.Conflict) {
		t.Errorf("Exec in a container that has exited: got %v; want errs.Conflict", err)
	}
}

// testOOMScore checks that a process gets the score that the container has now, as after a resize, and not its first one.
func (b execTestbed) testOOMScore(t *testing.T) {
	if code, _, stderr := b.run(t, shellExec("echo 321 >/proc/1/oom_score_adj"), nil); code != 0 {
		t.Fatal(stderr)
	}
	input, started := io.Pipe()
	defer started.Close()
	var out testenv.Output
	x, err := b.Exec(b.ctx, b.id, shellExec("read line; cat /proc/self/oom_score_adj"), containerizer.Streams{Stdin: input, Stdout: &out})
	if err != nil {
		t.Fatal(err)
	}
	started.Close()
	_, _, err = x.Wait(b.ctx)
	if err = errors.Join(err, x.Close(b.ctx)); err != nil || out.String() != "321\n" {
		t.Errorf("got the score %q and %v, want 321", out.String(), err)
	}
}
