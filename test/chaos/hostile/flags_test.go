package hostile

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"mezzo/containerizer/daemon/daemontest"
	"mezzo/internal/testenv"
	"mezzo/internal/workformat"
	"mezzo/test/harness/native"
)

// TestStartErrors checks that a daemon that cannot start exits with code 1 and explains the problem
// in one line. Each case starts the binary with one fault in its flags or environment.
func TestStartErrors(t *testing.T) {
	// Prepare the faults: a port that is in use, a regular file to pass instead of a directory or
	// socket, and a work directory whose saved agent ID is invalid.
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	_, busyPort, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	dir := native.ShortDir(t)
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	corrupt := filepath.Join(dir, "corrupt")
	if err := os.MkdirAll(filepath.Join(corrupt, "meta"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := workformat.Mark(corrupt); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(corrupt, "meta", "identity.json"),
		[]byte(`{"version":1,"agent_id":"../../etc"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	// The helpers agent and master add args to an otherwise valid command line. Each command gets
	// its own work_dir; with a shared one, a daemon could report that conflict instead.
	var n atomic.Int32
	validArgs := []string{
		"agent", "--insecure", "--master=127.0.0.1:1", "--ip=127.0.0.1", "--port=0",
		"--isolation=none", "--containerd=" + daemontest.Start(t).Address(),
	}
	workDir := func() string { return "--work_dir=" + filepath.Join(dir, "w"+itoa(int(n.Add(1)))) }
	agent := func(args ...string) []string {
		return append(withoutFlags(append(slices.Clone(validArgs), workDir()), args), args...)
	}
	master := func(args ...string) []string {
		return append([]string{"master", workDir()}, args...)
	}
	for _, tc := range []struct {
		name string
		args []string
		want []string // substrings of the error message
	}{
		{"unknown flag", master("--no-such-flag"), []string{"--no-such-flag"}},
		{"unknown flag with a value", agent("--cgroups_enable_cfs=true"), []string{"--cgroups_enable_cfs"}},
		{"flag twice", master("--port=1", "--port=2"), []string{"--port", "twice"}},
		{"positional argument", master("start"), []string{`"start"`}},
		{"non-numeric port", master("--port=http"), []string{"--port", `"http"`}},
		{"negative port", master("--port=-1"), []string{"port -1"}},
		{"large port", agent("--port=70000"), []string{"port 70000"}},
		{"invalid address", master("--ip=999.1.1.1"), []string{"999.1.1.1"}},
		{"busy port", master("--ip=127.0.0.1", "--port="+busyPort), []string{busyPort, "in use"}},
		{"agent's busy port", agent("--port=" + busyPort), []string{busyPort, "in use"}},
		{"duration without a unit", master("--offer_timeout=5"), []string{"--offer_timeout", `"5"`}},
		{"negative duration", master("--offer_timeout=-5secs"), []string{"offer_timeout"}},
		{"duration overflows", master("--agent_ping_timeout=99999999999weeks"), []string{"--agent_ping_timeout"}},
		{"role like a path", master("--roles=../x"), []string{"../x"}},
		{"value from a missing file", master("--cluster=file:///no/such/file"), []string{"--cluster", "/no/such/file"}},
		{"no master", withoutFlags(agent(), []string{"--master=x"}), []string{"--master"}},
		{"ZooKeeper URL without a path", agent("--master=zk://h1:2181/"), []string{"zk", "path"}},
		{"master with an invalid port", agent("--master=somewhere:port"), []string{"somewhere:port"}},
		{"resource without a value", agent("--resources=cpus"), []string{"resources", "cpus"}},
		{"negative resources", agent("--resources=cpus:-1"), []string{"cpus"}},
		{"resources NaN", agent("--resources=cpus:NaN"), []string{"cpus"}},
		{"reversed range", agent("--resources=ports:[2-1]"), []string{"ports"}},
		{"broken JSON", agent(`--resources=[{"name":`), []string{"resources"}},
		{"attribute without a value", agent("--attributes=rack"), []string{"rack"}},
		{"isolator name from Mesos", agent("--isolation=cgroups/cpu"), []string{"--isolation", "cgroups2"}},
		{"work_dir is a file", agent("--work_dir=" + file), []string{file}},
		{"work_dir that cannot be created", agent("--work_dir=/proc/mezzo"), []string{"/proc/mezzo"}},
		{"agent whose identity is damaged", agent("--work_dir=" + corrupt), []string{"identity.json", "remove"}},
		{"missing containerd socket", agent("--containerd=/nonexistent"), []string{"/nonexistent", "containerd"}},
		{"containerd that is a file", agent("--containerd=" + file), []string{file}},
		{"stale containerd socket", agent("--containerd=" + staleSocket(t, dir)), []string{"containerd", "answer"}},
		{
			"local with a busy port", []string{"local", "--isolation=none", "--port=" + busyPort, "--work_dir=" + dir + "/l"},
			[]string{busyPort, "in use"},
		},
		{"local with too many agents", []string{"local", "--agents=1000000000"}, []string{"--agents"}},
		{"unknown log format", []string{"master", "--log_format=xml"}, []string{"--log_format", "json"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			d := start(t, tc.args...)
			checkStartFailure(t, d.Wait(), d.Log(), tc.want...)
		})
	}
	t.Run("containerd not installed", func(t *testing.T) {
		t.Parallel()
		cmd := exec.CommandContext(t.Context(), native.Binary(t), agent("--containerd=private", "--work_dir="+dir+"/p")...)
		cmd.Env = []string{"PATH=/nowhere"}
		out, _ := cmd.CombinedOutput()
		checkStartFailure(t, cmd.ProcessState.ExitCode(), string(out), "containerd", "install")
	})
	t.Run("not root", func(t *testing.T) {
		t.Parallel()
		cmd := exec.CommandContext(t.Context(), native.Binary(t), agent("--work_dir=/tmp")...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}} // nobody
		out, _ := cmd.CombinedOutput()
		checkStartFailure(t, cmd.ProcessState.ExitCode(), string(out), "root", "sudo")
	})
	t.Run("cgroups v1", func(t *testing.T) {
		t.Parallel()
		if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil {
			return // this machine has cgroups v2, so the agent would start
		}
		d := start(t, agent("--isolation=cgroups2")...)
		checkStartFailure(t, d.Wait(), d.Log(), "cgroup", "--isolation=none")
	})
	t.Run("leaves nothing behind", func(t *testing.T) {
		t.Parallel()
		// --containerd=private makes the agent run its own containerd, which must not outlive the
		// failed start.
		work := filepath.Join(dir, "clean")
		d := start(t, agent("--containerd=private", "--work_dir="+work, "--port="+busyPort)...)
		checkStartFailure(t, d.Wait(), d.Log(), busyPort)
		if left := testenv.Processes(work); len(left) > 0 {
			t.Errorf("leftover processes: %v", left)
		}
	})
	t.Run("wrong value in the environment", func(t *testing.T) {
		t.Parallel()
		cmd := exec.CommandContext(t.Context(), native.Binary(t), "master")
		cmd.Env = []string{"MESOS_PORT=many"}
		out, _ := cmd.CombinedOutput()
		checkStartFailure(t, cmd.ProcessState.ExitCode(), string(out), "MESOS_PORT", `"many"`)
	})
}

// checkStartFailure checks that the exit code is 1, and that the error message is short and contains
// all the words. The message is the last line of output that starts with "mezzo ".
func checkStartFailure(t *testing.T, code int, output string, words ...string) {
	t.Helper()
	if code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
	message := ""
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, "mezzo ") {
			message = strings.TrimSpace(line)
		}
	}
	if !containsAll(message, words...) || len(message) > 600 {
		t.Errorf("the error is %q, want it to contain %q; output:\n%s", message, words, output[max(0, len(output)-4000):])
	}
}

// staleSocket creates a unix socket file without a listener and returns its path.
func staleSocket(t *testing.T, dir string) string {
	t.Helper()
	path := filepath.Join(dir, "sock")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	l.Close()
	return path
}

// withoutFlags removes from args every flag that also appears in overrides, whatever its value. The
// daemons reject a flag that is given twice.
func withoutFlags(args, overrides []string) (rest []string) {
	for _, a := range args {
		name, _, _ := strings.Cut(a, "=")
		overridden := false
		for _, b := range overrides {
			overridden = overridden || strings.HasPrefix(b, name+"=")
		}
		if !overridden {
			rest = append(rest, a)
		}
	}
	return rest
}
