package commands

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// Exit codes of mezzo commands. As in a shell, signal n results in 128+n.
const (
	exitInterrupted = 130 // `mezzo run` itself received SIGINT or SIGTERM
	exitSIGKILL     = 137
	exitSIGPIPE     = 141
	exitSIGTERM     = 143
)

// result is the output and exit code of a command.
type result struct {
	stdout, stderr string
	code           int
}

// run runs `mezzo args…` against the cluster and waits for it to exit.
func run(t *testing.T, c *native.Cluster, args ...string) result {
	t.Helper()
	return wait(t, start(t, c, args...))
}

// process is a mezzo command whose output can be read while it runs.
type process struct {
	*exec.Cmd
	stdout, stderr testenv.Output
}

// start starts `mezzo args…` in the background. Use wait to get its result.
func start(t *testing.T, c *native.Cluster, args ...string) *process {
	t.Helper()
	proc := prepare(t, c, args...)
	if err := proc.Start(); err != nil {
		t.Fatal(err)
	}
	return proc
}

// prepare returns `mezzo args…` without starting it, so that the caller can set its stdin.
func prepare(t *testing.T, c *native.Cluster, args ...string) *process {
	proc := &process{Cmd: c.Command(t.Context(), args[0], args[1:]...)}
	proc.Stdout, proc.Stderr = &proc.stdout, &proc.stderr
	return proc
}

// wait waits for proc to exit. A nonzero exit code does not fail the test.
func wait(t *testing.T, proc *process) result {
	t.Helper()
	var exit *exec.ExitError
	if err := proc.Wait(); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return result{stdout: proc.stdout.String(), stderr: proc.stderr.String(), code: proc.ProcessState.ExitCode()}
}

// TestCommands checks that each command behaves as its help describes, and that failures produce the
// right exit code and message. It uses `mezzo local` with a real containerd but without cgroup
// limits. The subtests share the cluster, so each must stop the tasks that it starts.
func TestCommands(t *testing.T) {
	testenv.Story(t)
	c := native.Start(t, "--container_disk_watch_interval=500ms") // lets testDisk finish quickly
	t.Run("run", func(t *testing.T) { testRun(t, c) })
	t.Run("stdin", func(t *testing.T) { testStdin(t, c) })
	t.Run("stream", func(t *testing.T) { testStream(t, c) })
	t.Run("interrupt", func(t *testing.T) { testInterrupt(t, c) })
	t.Run("detach", func(t *testing.T) { testDetached(t, c) })
	t.Run("history", func(t *testing.T) { testHistory(t, c) })
	t.Run("log order", func(t *testing.T) { testLogOrder(t, c) })
	t.Run("group", func(t *testing.T) { testGroup(t, c) })
	t.Run("health", func(t *testing.T) { testHealth(t, c) })
	t.Run("disk", func(t *testing.T) { testDisk(t, c) })
	t.Run("tmp", func(t *testing.T) { testTmp(t, c) })
	t.Run("exec", func(t *testing.T) { testExec(t, c) })
	t.Run("terminal", func(t *testing.T) { testTerminal(t, c) })
	t.Run("tables", func(t *testing.T) { testTables(t, c) })
	t.Run("nothing is left", func(t *testing.T) {
		testenv.Until(t, "only the built-in scheduler is left, and has no tasks", func() bool {
			type framework struct {
				Name  string
				Tasks []any
			}
			var state struct{ Frameworks []framework }
			return c.Get(t.Context(), "http://"+c.Master+"/state", &state) == nil &&
				!slices.ContainsFunc(state.Frameworks, func(f framework) bool { return f.Name != "services" || len(f.Tasks) > 0 })
		})
		if r := run(t, c, "services"); strings.Count(r.stdout, "\n") > 1 {
			t.Errorf("runs are listed as services:\n%s", r.stdout)
		}
	})
}

// testRun checks the output and exit code of `mezzo run`. As with `docker run`, 125 means that the
// task could not be launched, 126 that the command is not executable, 127 that it was not found, and
// 128+n that signal n killed it.
func testRun(t *testing.T, c *native.Cluster) {
	// Build an image with its own command, environment, directory and user. "app" has UID 1000.
	imageWithDefaults := filepath.Join(c.Dir, "full.tar")
	err := imagetest.WriteBusybox(imageWithDefaults, imagetest.Options{
		Entrypoint: []string{"sh", "-c", `echo "uid=$(id -u) dir=$(pwd) color=$COLOR args=$*"`, "entry"},
		Cmd:        []string{"from-cmd"}, Env: []string{"PATH=/bin", "COLOR=blue"}, User: "app", WorkingDir: "/srv",
	})
	if err != nil {
		t.Fatal(err)
	}
	image := "--image=" + c.Image
	// The --uri cases fetch a local archive, and a file from a web server.
	archive := filepath.Join(c.Dir, "packed.tgz")
	if err := os.Chmod(c.Dir, 0o711); err != nil { // the task's user fetches it
		t.Fatal(err)
	}
	if out, err := exec.Command("sh", "-c",
		"cd $(mktemp -d) && mkdir in && echo packed > in/side && tar czf "+archive+" in").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	content := []byte("downloaded\n")
	digest := fmt.Sprintf("%x", sha256.Sum256(content))
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/dir/file.txt" {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write(content) // a failed write shows in the task's output
	}))
	defer web.Close()
	sh := func(script string) []string { return []string{image, "--", "sh", "-c", script} }
	for _, tc := range []struct {
		name           string
		args           []string
		code           int
		stdout, stderr string // expected substrings; an empty stdout expects no output
	}{
		{"output and success", sh("echo out; echo err >&2"), 0, "out\n", "err\n"},
		{"exit code", sh("exit 3"), 3, "", "Command exited with status 3"},
		{"a signal", sh("sh -c 'kill -SEGV $$'; exit $?"), 139, "", "SIGSEGV"},
		{"much output", sh("yes | head -c 3000000 | tail -c 3; echo end"), 0, "\ny\nend\n", ""},
		{"output is not truncated", sh("i=0; while [ $i -lt 2000 ]; do echo line $i; i=$((i+1)); done"), 0, "line 1998\nline 1999\n", ""},
		{"no such command", []string{image, "--", "no-such-program"}, 127, "", `command "no-such-program" is not in the container`},
		{"not executable", []string{image, "--", "/etc"}, 126, "", `command "/etc"`},
		{"no such archive", []string{"--image=file:///nowhere.tar", "--", "true"}, 125, "", "/nowhere.tar"},
		{"no such image", []string{"--image=" + web.Listener.Addr().String() + "/app", "--", "true"}, 125, "", "there is no such image"},
		{"bad reference", []string{"--image=Upper Case", "--", "true"}, 125, "", "invalid reference"},
		{"the image's own command", []string{"--image=file://" + imageWithDefaults}, 0, "uid=1000 dir=/srv color=blue args=from-cmd\n", ""},
		{
			"flags override the image", []string{"--image=file://" + imageWithDefaults, "--env=COLOR=red", "--user=0"},
			0, "uid=0 dir=/srv color=red args=from-cmd\n", "",
		},
		// Without --name or an image, the task is named after its command, so its ID starts with
		// "sh-".
		{"no image", []string{"--host-files", "--", "sh", "-c", "echo $MESOS_TASK_ID; pwd"}, 0, "sh-", ""},
		// native.Start wrote busybox.tar to c.Dir.
		{"volume", []string{image, "--volume=" + c.Dir + ":/data:ro", "--", "ls", "/data/busybox.tar"}, 0, "/data/busybox.tar\n", ""},
		// Appending shows that the task's user may write to the fetched file.
		{
			"fetched",
			[]string{
				image, "--uri=" + web.URL + "/dir/file.txt#sha256:" + digest, "--user=1000",
				"--", "sh", "-c", "cat file.txt && echo more >> file.txt",
			},
			0, "downloaded\n", "Fetching " + web.URL,
		},
		{"unpacked", []string{image, "--uri=file://" + archive, "--", "cat", "in/side"}, 0, "packed\n", ""},
		{"URI not found", []string{image, "--uri=" + web.URL + "/none", "--", "true"}, 125, "", web.URL + "/none: "},
		{
			"checksum mismatch", []string{image, "--uri=" + web.URL + "/dir/file.txt#sha256:" + strings.Repeat("0", 64), "--", "true"},
			125, "", digest,
		},
		{"no such scheme", []string{image, "--uri=gopher://x/y", "--", "true"}, 125, "", "gopher"},
		{"timeout", []string{image, "--timeout=500ms", "--", "sleep", "100"}, exitSIGTERM, "", "Ran longer than"},
		{"quiet", []string{"-q", image, "--", "echo", "hi"}, 0, "hi\n", ""},
		{"json", []string{"-o", "json", image, "--", "echo", "hi"}, 0, "hi\n", `"state":"finished"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := run(t, c, append([]string{"run"}, tc.args...)...)
			hasExpectedOutput := strings.Contains(r.stdout, tc.stdout) && strings.Contains(r.stderr, tc.stderr)
			hasUnwantedStdout := tc.stdout == "" && r.stdout != ""
			if r.code != tc.code || !hasExpectedOutput || hasUnwantedStdout {
				t.Errorf("exit code %d, want %d; stdout %q; stderr:\n%s", r.code, tc.code, tail(r.stdout), r.stderr)
			}
		})
	}
}

// tail returns the last 200 bytes of s, to keep failure messages short.
func tail(s string) string { return s[max(0, len(s)-200):] }

// testStdin checks that `mezzo run -i` passes its stdin to the task unchanged, followed by EOF.
func testStdin(t *testing.T, c *native.Cluster) {
	data := make([]byte, 3_000_000)
	for i := range data {
		data[i] = byte(i * i >> 7) // arbitrary binary data
	}
	for _, tc := range []struct {
		name   string
		args   []string
		stdin  []byte
		code   int
		stdout string
	}{
		{"large input", []string{"sha256sum"}, data, 0, fmt.Sprintf("%x  -\n", sha256.Sum256(data))},
		{"none", []string{"wc", "-c"}, nil, 0, "0\n"},
		{"more than is read", []string{"head", "-c", "3"}, bytes.Repeat([]byte("abc"), 1_000_000), 0, "abc"},
		{"not read at all", []string{"true"}, data, 0, ""},
		{"its exit code", []string{"sh", "-c", `cat; echo "$1"; exit 5`, "sh", "two words"}, []byte("in\n"), 5, "in\ntwo words\n"},
		{"no such command", []string{"nonesuch"}, nil, 127, ""},
		{"by name", []string{"sh", "-c", "sleep 1; cat /dev/stdin >/dev/stdout"}, []byte("in\n"), 0, "in\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			proc := prepare(t, c, append([]string{"run", "-i", "--image=" + c.Image, "--"}, tc.args...)...)
			proc.Stdin = bytes.NewReader(tc.stdin)
			if err := proc.Start(); err != nil {
				t.Fatal(err)
			}
			if r := wait(t, proc); r.code != tc.code || r.stdout != tc.stdout {
				t.Errorf("exit code %d, want %d; stdout %q, want %q; stderr:\n%s", r.code, tc.code, tail(r.stdout), tc.stdout, r.stderr)
			}
		})
	}
}

// testInterrupt checks the ways to interrupt `mezzo run`. The first SIGINT kills the task with its
// grace period, and a second one kills it immediately. Closing the stdout of `mezzo run` also kills
// the task. The remaining subtests cover tasks that are still waiting for resources.
func testInterrupt(t *testing.T, c *native.Cluster) {
	for _, tc := range []struct {
		name, script, flag string
		signals            int    // how many times to send SIGINT
		wantSuffix         string // of stdout
	}{
		{"gracefully", "trap 'echo bye; exit 0' TERM; echo up; while :; do sleep 0.05; done", "--kill-grace=30s", 1, "bye\n"},
		{"after the grace", "trap '' TERM; echo up; while :; do sleep 0.05; done", "--kill-grace=500ms", 1, "up\n"},
		{"at once", "trap '' TERM; echo up; while :; do sleep 0.05; done", "--kill-grace=10m", 2, "up\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			name := strings.ReplaceAll(tc.name, " ", "-")
			proc := start(t, c, "run", "--name="+name, tc.flag, "--image="+c.Image, "--", "sh", "-c", tc.script)
			testenv.Until(t, "the task prints up", func() bool { return proc.stdout.String() == "up\n" })
			for range tc.signals {
				if err := proc.Process.Signal(os.Interrupt); err != nil {
					t.Fatal(err)
				}
				testenv.Until(t, "the task is being killed", func() bool { return !strings.Contains(run(t, c, "ps").stdout, "RUNNING") })
			}
			if r := wait(t, proc); r.code != exitInterrupted || !strings.HasSuffix(r.stdout, tc.wantSuffix) {
				t.Errorf("exit code %d, stdout %q; stderr:\n%s", r.code, r.stdout, r.stderr)
			}
			testenv.Until(t, "the task is gone", func() bool { return !strings.Contains(run(t, c, "ps").stdout, name) })
		})
	}
	t.Run("closed stdout", func(t *testing.T) {
		read, write, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		cmd := c.Command(t.Context(), "run", "--name=unread", "--image="+c.Image, "--", "sh", "-c", "while :; do echo tick; sleep 0.05; done")
		cmd.Stdout = write
		if err := errors.Join(cmd.Start(), write.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := read.Read(make([]byte, 1)); err != nil {
			t.Error(err)
		}
		read.Close()
		_ = cmd.Wait()
		if cmd.ProcessState.ExitCode() != exitSIGPIPE {
			t.Errorf("ended with %v", cmd.ProcessState)
		}
		if r := run(t, c, "ps"); strings.Contains(r.stdout, "unread") {
			t.Errorf("the task is still running:\n%s", r.stdout)
		}
	})
	t.Run("while waiting for resources", func(t *testing.T) {
		// The agent has 4 CPUs, so this task waits forever. Its name defaults to that of the image.
		proc := start(t, c, "run", "--cpus=64", "--image="+c.Image, "--", "true")
		testenv.Until(t, "the task waits", func() bool { return strings.Contains(run(t, c, "ps").stdout, "WAITING") })
		if err := proc.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if r := wait(t, proc); r.code != exitInterrupted {
			t.Errorf("exit code %d; stderr:\n%s", r.code, r.stderr)
		}
		if r := run(t, c, "ps"); strings.Contains(r.stdout, "WAITING") {
			t.Errorf("the task still waits:\n%s", r.stdout)
		}
	})
	t.Run("waits for quota in the background", func(t *testing.T) {
		mustRun(t, c, "team", "add", "limited")
		defer mustRun(t, c, "team", "rm", "limited")
		t.Setenv("MEZZO_TEAM", "limited")
		if r := run(t, c, "roles", "quota", "set", "limited", "--limit=cpus:0.5"); r.code != 0 {
			t.Fatalf("quota: %+v", r)
		}
		defer run(t, c, "roles", "quota", "rm", "limited")
		// After --wait, the command returns and leaves the task waiting in the background.
		r := run(t, c, "run", "-d", "--wait=100ms", "--cpus=1", "--name=later", "--image="+c.Image, "--", "sleep", "1000")
		id := strings.TrimSpace(r.stdout)
		const why = "role limited may use 0.5 CPUs; this task wants 1\n"
		if r.code != 0 || !strings.HasPrefix(id, "later-") || !strings.HasSuffix(r.stderr, why) {
			t.Fatalf("run: %+v", r)
		}
		if r := run(t, c, "ps"); !strings.Contains(r.stdout, id+"  WAITING") || !strings.HasSuffix(r.stdout, why) {
			t.Errorf("ps:\n%s", r.stdout)
		}
		// Raising the limit lets the task start.
		if r := run(t, c, "roles", "quota", "set", "limited", "--limit=cpus:1"); r.code != 0 {
			t.Fatalf("quota: %+v", r)
		}
		testenv.Until(t, "the task runs", func() bool { return strings.Contains(run(t, c, "ps").stdout, id+"  RUNNING") })
		if r := run(t, c, "kill", "--grace=0s", id); r.code != 0 {
			t.Errorf("kill: %+v", r)
		}
	})
	t.Run("cancelled in the background", func(t *testing.T) {
		r := run(t, c, "run", "-d", "--wait=0s", "--cpus=64", "--name=never", "--image="+c.Image)
		id := strings.TrimSpace(r.stdout)
		if r := run(t, c, "kill", "never"); r.stdout != id+"\tKILLED\n" {
			t.Errorf("kill: %+v", r)
		}
		if r := run(t, c, "ps"); strings.Contains(r.stdout, id) {
			t.Errorf("ps:\n%s", r.stdout)
		}
	})
	t.Run("reports the missing resources", func(t *testing.T) {
		proc := start(t, c, "run", "--cpus=64", "--image="+c.Image, "--", "true")
		testenv.Until(t, "run reports that no agent fits",
			func() bool { return strings.Contains(proc.stderr.String(), "no agent fits cpus:64: the largest is ") })
		if err := proc.Process.Signal(os.Interrupt); err != nil {
			t.Fatal(err)
		}
		wait(t, proc)
	})
}

// testDetached checks that logs, kill and drain work on tasks of `mezzo run --detach`.
func testDetached(t *testing.T, c *native.Cluster) {
	r := run(t, c, "run", "-d", "--wait=1h", "--name=web", "--image="+c.Image, "--", "sh", "-c", "while :; do echo tick; sleep 0.2; done")
	id := strings.TrimSpace(r.stdout)
	if r.code != 0 || !strings.HasPrefix(id, "web-") {
		t.Fatalf("exit code %d, stdout %q; stderr:\n%s", r.code, r.stdout, r.stderr)
	}
	testenv.Until(t, "two ticks", func() bool { return strings.HasPrefix(run(t, c, "logs", "web").stdout, "tick\ntick\n") })
	follow := start(t, c, "logs", "-f", id[:6]) // a unique prefix of the ID is enough
	if r := run(t, c, "kill", id); r.code != 0 || r.stdout != id+"\tKILLED\n" {
		t.Errorf("kill: exit code %d, %q; stderr:\n%s", r.code, r.stdout, r.stderr)
	}
	if r := wait(t, follow); r.code != 0 || !strings.HasPrefix(r.stdout, "tick\n") {
		t.Errorf("logs -f: exit code %d, %q; stderr:\n%s", r.code, r.stdout, r.stderr)
	}
	if r := run(t, c, "kill", id); r.code != 1 || !strings.Contains(r.stderr, "has ended") {
		t.Errorf("second kill: exit code %d; stderr:\n%s", r.code, r.stderr)
	}
	if r := run(t, c, "logs", id); !strings.HasPrefix(r.stdout, "tick\n") {
		t.Errorf("logs after the end: %+v", r)
	}

	// A drain ends them, and they start nowhere else.
	for _, name := range []string{"first", "second"} {
		if r := run(t, c, "run", "-d", "--wait=1h", "--name="+name, "--image="+c.Image, "--", "sleep", "1000"); r.code != 0 {
			t.Fatalf("run: %+v", r)
		}
	}
	agents := strings.Fields(run(t, c, "agents").stdout)
	agent := agents[len(agents)-1] // the last column is the agent ID
	if r := run(t, c, "drain", agent); r.code != 1 || !strings.Contains(r.stderr, "2 jobs may be killed") {
		t.Errorf("a drain without consent: %+v", r)
	}
	drain := start(t, c, "drain", agent, "--yes")
	testenv.Until(t, "the drain waits", func() bool { return strings.Contains(drain.stderr.String(), "2 tasks left; jobs may finish until") })
	if r := run(t, c, "drain", agent, "--job-deadline=1ms"); wait(t, drain).code != 0 || r.code != 0 || !isAgentState(r.stdout, agent, "DRAINED") {
		t.Errorf("drain: %+v", r)
	}
	if r := run(t, c, "agents", "reactivate", agent); r.code != 0 || !isAgentState(r.stdout, agent, "ACTIVE") {
		t.Errorf("reactivate: %+v", r)
	}

	// `mezzo kill` also works while the task's own `mezzo run` is connected. That command then exits
	// with the code for SIGKILL or SIGTERM.
	proc := start(t, c, "run", "--name=attached", "--image="+c.Image, "--", "sleep", "1000")
	testenv.Until(t, "attached runs", func() bool { return strings.Contains(run(t, c, "ps").stdout, "RUNNING") })
	if r := run(t, c, "kill", "--grace=0s", "attached"); r.code != 0 || !strings.HasSuffix(r.stdout, "\tKILLED\n") {
		t.Errorf("kill: %+v", r)
	}
	if r := wait(t, proc); r.code != exitSIGKILL && r.code != exitSIGTERM {
		t.Errorf("run: exit code %d; stderr:\n%s", r.code, r.stderr)
	}
}

// testTables checks that top, ps, agents and frameworks reflect a running task, and that each prints
// valid JSON with -o json.
func testTables(t *testing.T, c *native.Cluster) {
	id := strings.TrimSpace(run(t, c, "run", "-d", "--wait=1h", "--name=shown", "--cpus=0.2",
		"--mem=48", "--image="+c.Image, "--", "sleep", "1000").stdout)
	defer run(t, c, "kill", id)
	testenv.Until(t, "top shows the task's usage", func() bool {
		r := run(t, c, "top", "--once")
		for line := range strings.Lines(r.stdout) {
			// TASK STATE CPUS LIMIT USED THROTTLED MEM LIMIT USED PEAK OOM DISK READ/WRITE NET-IN/OUT AGENT USER
			f := strings.Fields(line)
			if len(f) < 15 {
				continue
			}
			task := f[0]
			state := f[1]
			cpus := f[2]
			cpusUsed := f[4]
			mem := f[6]
			memUsed := f[8]
			if task == id && state == "RUNNING" && cpus == "0.2" && cpusUsed != "-" && mem == "48MiB" && memUsed != "-" {
				return true
			}
		}
		return false
	})
	if r := run(t, c, "ps"); !strings.Contains(r.stdout, id) {
		t.Errorf("ps:\n%s", r.stdout)
	}
	// The table shows allocated/total. native.Start gives the agent 4 CPUs and 2 GiB.
	if r := run(t, c, "agents"); !strings.Contains(r.stdout, "ACTIVE") ||
		!strings.Contains(r.stdout, "0.2/4") || !strings.Contains(r.stdout, "48MiB/2GiB") {
		t.Errorf("agents:\n%s", r.stdout)
	}
	if r := run(t, c, "frameworks", "--all"); !strings.Contains(r.stdout, "services") {
		t.Errorf("frameworks:\n%s", r.stdout)
	}
	for _, verb := range []string{"ps", "top", "agents", "frameworks"} {
		if r := run(t, c, verb, "-o", "json"); !json.Valid([]byte(r.stdout)) {
			t.Errorf("%s -o json:\n%s", verb, r.stdout)
		}
	}
}
