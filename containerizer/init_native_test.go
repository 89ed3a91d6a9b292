package containerizer_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/containerizer"
	"mezzo/internal/testenv"
)

// newTestbed (native_test.go) provides a Containerizer with a real containerd. Its spec method returns
// a Spec that runs a shell command in a busybox image, with the sandbox as its working directory.

// TestInit checks that the init works in tight quarters, and that a container can't change it.
func TestInit(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	dir := filepath.Join(b.dir, "state", "init")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_NOEXEC, ""); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	for _, tt := range []struct {
		script, want string
		edit         func(*containerizer.Spec)
	}{
		{"cat /proc/1/comm; ulimit -n; echo $GOMEMLIMIT", "mezzo-init\n77\nnonsense\n", func(s *containerizer.Spec) {
			s.User = "app"
			s.ReadOnlyRoot = true
			s.Env = []string{"GOMEMLIMIT=nonsense"}
			s.Rlimits = []containerizer.Rlimit{{Type: "RLIMIT_NOFILE", Soft: 77, Hard: 999}}
		}},
		{"chmod 777 /proc/1/exe || touch /dev/.mezzo/x || echo denied", "denied\n", func(s *containerizer.Spec) { s.Tenant = "" }},
		{"grep CapPrm /proc/self/status", "CapPrm:\t0000000000000080\n", func(s *containerizer.Spec) { // bit 7 is CAP_SETUID
			s.DroppedCapabilities = []string{"ALL"}
			s.Capabilities = []string{"CAP_SETUID"}
		}},
	} {
		s := b.spec(t, tt.script)
		tt.edit(&s)
		if _, stdout, stderr := b.run(t, s); stdout != tt.want {
			t.Errorf("%s: %q, %q; want %q", tt.script, stdout, stderr, tt.want)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("copies of the init are left: %v, %v", left, err)
	}
}

// launchUntilCleanup launches s, and returns its /proc directory as the host sees it.
func (b *testbed) launchUntilCleanup(t *testing.T, s containerizer.Spec) (proc string) {
	t.Helper()
	l, err := b.Launch(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Destroy(t.Context(), s.ID); err != nil {
			t.Error(err)
		}
	})
	return fmt.Sprintf("/proc/%d/root/proc", l.PID)
}

// TestExecTree checks that an extra process leaves nothing behind, however it ends. PID 1 never reaps
// here, so any orphan that reached it would stay as a zombie. Such an orphan crashes PostgreSQL.
func TestExecTree(t *testing.T) {
	b := newTestbed(t)
	s := b.spec(t, "exec sleep 1000")
	s.Init = new(false)
	proc := b.launchUntilCleanup(t, s)
	onlyMainIsLeft := func() bool {
		all, _ := filepath.Glob(proc + "/[0-9]*")
		return len(all) == 1
	}
	const tree = `(busybox setsid sh -c 'sleep 1000 & echo up; wait' &); sleep 1000 & `
	var startTime time.Duration
	for _, ending := range []string{"exit", "close", "SIGKILL", "SIGTERM"} {
		var out testenv.Output
		in, keys := io.Pipe()
		begin := time.Now()
		x, err := b.Exec(t.Context(), s.ID, shellExec(tree+"read line"), containerizer.Streams{Stdin: in, Stdout: &out})
		if err != nil {
			t.Fatal(err)
		}
		startTime = time.Since(begin)
		testenv.Until(t, "the daemon runs", func() bool { return out.String() == "up\n" })
		switch ending {
		case "exit":
			err = keys.Close()
		case "close":
			err = x.Close(t.Context())
		case "SIGKILL":
			err = x.Signal(t.Context(), syscall.SIGKILL)
		case "SIGTERM":
			err = x.Signal(t.Context(), syscall.SIGTERM)
		}
		if err != nil {
			t.Error(err)
		}
		testenv.Until(t, "the tree is gone after "+ending, onlyMainIsLeft)
		keys.Close()
		if err := x.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
	const steps = 20 // timeouts, spread over the duration of a start
	for i := range time.Duration(steps) {
		ctx, cancel := context.WithTimeout(t.Context(), startTime*(i+1)/steps)
		if x, err := b.Exec(ctx, s.ID, shellExec(tree+"wait"), containerizer.Streams{}); err == nil {
			if err := x.Close(ctx); err != nil {
				t.Error(err)
			}
		}
		cancel()
	}
	testenv.Until(t, "nothing is left of the starts that timed out", onlyMainIsLeft)
}

// TestSuspend checks that SIGSTOP and SIGCONT reach the main process, although no init can catch SIGSTOP.
func TestSuspend(t *testing.T) {
	b := newTestbed(t)
	s := b.spec(t, "echo $$; exec sleep 1000")
	proc := b.launchUntilCleanup(t, s)
	testenv.Until(t, "the command runs", func() bool { return output(t, s, "stdout") != "" })
	if err := b.Signal(t.Context(), s.ID, syscall.Signal(64)); !errors.Is(err, errs.Invalid) {
		t.Errorf("SIGRTMAX, which the init takes for SIGSTOP: got %v, want a refusal", err)
	}
	for _, sig := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
		if err := b.Signal(t.Context(), s.ID, sig); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, "the main process is "+sig.String(), func() bool {
			status, err := os.ReadFile(filepath.Join(proc, strings.TrimSpace(output(t, s, "stdout")), "status"))
			return err == nil && strings.Contains(string(status), "(stopped)") == (sig == syscall.SIGSTOP)
		})
	}
}

// TestJobControl checks that Ctrl-Z suspends a job of an interactive shell that runs under the init.
func TestJobControl(t *testing.T) {
	b := newTestbed(t)
	s := b.spec(t, "exec sh")
	s.TTY = &containerizer.Window{Rows: 24, Columns: 80}
	b.launchUntilCleanup(t, s)
	keys, err := b.Terminal(t.Context(), s.ID)
	if err != nil {
		t.Fatal(err)
	}
	defer keys.Close()
	for _, step := range [][2]string{{"sh -c 'echo job$((6*7)); exec sleep 1000'\n", "job42"}, {"\x1a", "Stopped"}} {
		fmt.Fprint(keys, step[0])
		testenv.Until(t, "the terminal shows "+step[1], func() bool { return strings.Contains(output(t, s, "stdout"), step[1]) })
	}
}
