package main

// These tests run the whole program in-process, by calling run with their own arguments,
// environment, output streams and signals.

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// TestExitCodesAndOutput checks command lines that exit immediately: help, version, completion and
// usage errors.
func TestExitCodesAndOutput(t *testing.T) {
	for _, tc := range []struct {
		line           string // TMP stands for a temporary directory
		code           int
		stdout, stderr string // expected substrings; "" means that the stream must be empty
	}{
		{"mezzo", 0, "Run an application:", ""},
		{"mezzo --help", 0, "mezzo --help-all", ""},
		{"mezzo --help-all", 0, "Applications:", ""},
		{"mezzo admin", 0, "mezzo admin [command]", ""},
		{"mezzo __complete admin back", 0, "backup\t", "NoFileComp"},
		{"mezzo __complete run --health-h", 0, "--health-http\t", "NoFileComp"},
		{"mezzo volumes protect --off --every=1h data", 1, "", "none of the others can be"},
		{"mezzo roles quota --help", 0, "mezzo roles quota set eng", ""},
		{"mezzo roles quota --help-all", 0, "mezzo roles quota set eng", ""},
		{"mezzo roles quota --nope", 1, "", "unknown flag: --nope; see `mezzo roles quota --help`"},
		{"mezzo context", 0, "local", ""},
		{"mezzo contexts list -o json", 0, `"name": "local"`, ""},
		{"mezzo acl actions -o json", 0, `"action": "view_flags"`, ""},
		{"mezzo version -o json", 0, `"version": "` + release, ""},
		{"mezzo roles quota sett eng --limit=cpus:1", 1, "", "did you mean `mezzo roles quota set`?"},
		{"mezzo help", 0, "mezzo local", ""},
		{"mezzo version", 0, "mezzo " + release, ""},
		{"mezzo --version", 0, "mezzo " + release, ""},
		{"mezzo nonsense", 1, "", "mezzo: there is no command \"nonsense\"; `mezzo --help-all` lists them\n"},
		{"mezzo nope --flag x", 1, "", `there is no command "nope"`},
		// Commands from other tools, such as docker and kubectl, get a hint.
		{"mezzo pull --quiet busybox", 1, "", "takes services, not images: agents fetch an image when a task needs it"},
		{"mezzo get pods -A", 1, "", "`mezzo ps` their tasks"},
		{"mezzo deploy", 1, "", "`mezzo up` runs the services of a Compose file"},
		{"mezzo rnu busybox", 1, "", "did you mean `mezzo run`?"},
		{"mezzo nodes --help", 0, "mezzo agents", ""},
		{"mezzo --nope", 1, "", "unknown flag: --nope; see `mezzo --help`"},
		{"mezzo ls", 1, "", "`mezzo services` lists services"},
		{"mezzo events", 1, "", "`mezzo services events`"},
		{"mezzo rm -f web", 1, "", "`mezzo down PROJECT/SERVICE`"},
		{"mezzo service rm web", 1, "", "`mezzo down PROJECT/SERVICE`"},
		{"mezzo service logs -f web", 1, "", "did you mean `mezzo logs`?"},
		{"mezzo compose up -d", 1, "", "did you mean `mezzo up`?"},
		{"mezzo get nodes", 1, "", "did you mean `mezzo agents`?"},
		{"mezzo volume create data", 1, "", "a volume is created when"},
		{"mezzo log -f web", 1, "", "`mezzo logs NAME` prints the output"},
		{"mezzo admin replog", 0, "mezzo admin replog [command]", ""},
		{"mezzo admin replog staus", 1, "", "did you mean `mezzo admin replog status`?"},
		{"mezzo agent ls --master=127.0.0.1:1", 1, "", "mezzo: no master answers at 127.0.0.1:1"},
		{"mezzo agent ls --help", 0, "mezzo agents ls", ""},
		{"mezzo master ls --master=127.0.0.1:1", 0, "unreachable", ""},
		// Both spellings of a flag work everywhere.
		{"mezzo login --ca_cert", 1, "", "flag needs an argument"},
		{"mezzo master --logging-level=loud", 1, "", "want debug, info, warning or error"},
		// Like docker run, `mezzo run` exits with 125 if the task could not run.
		{"mezzo run -p 80:web nginx", 125, "", "80:web"},
		{"mezzo run --memory=1g busybox", 125, "", "unknown flag: --memory; use --mem"},
		{"mezzo ps --nope", 1, "", "mezzo: unknown flag: --nope"},
		{"mezzo run --nope", 125, "", "mezzo: unknown flag: --nope"},
		{"mezzo run --help", 0, "Ctrl-C", ""},
		{"mezzo run --help-all", 0, "TaskGroupInfo", ""},
		{"mezzo run --help-all", 0, "--uri", ""},
		{"mezzo run", 125, "", "mezzo: nothing to run"},
		{"mezzo top --help", 0, "--once", ""},
		{"mezzo completion bash", 0, "bash completion", ""},
		// Invoked under one of Mesos's program names, the binary runs that daemon.
		{"/usr/bin/mesos-master --help", 0, "Usage: mesos-master [--name=value]...", ""},
		{"mesos-master --version", 0, "mezzo " + release, ""},
		{"mesos-slave --help", 0, "Usage: mesos-slave", ""},
		{"mesos-agent --help", 0, "--work_dir=VALUE", ""},
		{"mesos-local --help-all", 0, "--agents=VALUE  (default: 1)", ""},
		{"mezzo master --help", 0, "--[no-]root_submissions  (default: true)", ""},
		{"mezzo help master", 0, "Usage: mezzo master", ""},
		{"mezzo agent --help", 0, "--isolation=VALUE  (default: cgroups2)", ""},
		{"mezzo local --help", 0, "sudo mezzo local --agents=3", ""},
		{"mezzo local --help-all", 0, "--agents=VALUE", ""},
		{"mesos-master --nope", 1, "", "mesos-master: unknown flag --nope\n"},
		{"mesos-master --nope", 1, "", "see `mesos-master --help`\n"},
		{"mezzo agent --workdir=/x", 1, "", "unknown flag --workdir; did you mean --work_dir?"},
		{"mezzo __complete agent --isol", 0, "--isolation=\n", "NoSpace"}, // cobra's hidden command for shell completion
		{"mezzo master start", 1, "", `argument "start"`},
		{"mezzo master --port=x", 1, "", `flag --port: value "x": want a whole number`},
		{"mezzo master --logging_level=loud", 1, "", "want debug, info, warning or error"},
		{"mezzo master --ip=nowhere --work_dir=TMP", 1, "", `ip "nowhere" is not an IP address`},
		{"mezzo agent", 1, "", "--master is missing"},
		{"mezzo agent --master=zk://user:secret@h", 1, "", `"zk://***@h": the path "/" must be like /mesos`},
		{"mezzo agent --isolation=cgroups/cpu,cgroups/mem", 1, "", "want cgroups2 or none; cgroups2 includes Mesos's cgroups/cpu"},
		{"mezzo local --agents=-1", 1, "", "--agents=-1: want 0 to 1000"},
	} {
		t.Run(tc.line, func(t *testing.T) {
			var stdout, stderr testenv.Output
			args := strings.Fields(strings.ReplaceAll(tc.line, "TMP", t.TempDir()))
			code := run(process{args: args, stdout: &stdout, stderr: &stderr})
			if code != tc.code {
				t.Errorf("exit code %d, want %d", code, tc.code)
			}
			for name, pair := range map[string][2]string{"stdout": {stdout.String(), tc.stdout}, "stderr": {stderr.String(), tc.stderr}} {
				got, want := pair[0], pair[1]
				if !strings.Contains(got, want) || want == "" && got != "" {
					t.Errorf("%s is %q, want %q in it", name, got, want)
				}
			}
		})
	}
}

// TestBrokenPipe checks that a command whose stdout is a closed pipe exits silently with code 141, as if
// SIGPIPE had killed it.
func TestBrokenPipe(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	read.Close()
	defer write.Close()
	// The fake master has no agents. It only has to answer, so that the command writes to stdout.
	master := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"items": []}`))
	}))
	defer master.Close()
	var stderr testenv.Output
	code := run(process{args: []string{"mezzo", "agents", "--master=" + master.Listener.Addr().String()}, stdout: write, stderr: &stderr})
	if code != 141 || stderr.String() != "" {
		t.Errorf("exit code %d, stderr %q; want 141 and no output", code, stderr.String())
	}
}

// testDaemon is a daemon that runs in a goroutine of the test.
type testDaemon struct {
	stdout, stderr testenv.Output
	interrupts     chan os.Signal
	done           chan int // receives the exit code
}

// startDaemon runs the command line args in a goroutine. It does not wait until the daemon is ready.
func startDaemon(t *testing.T, environ []string, args ...string) *testDaemon {
	t.Helper()
	r := &testDaemon{interrupts: make(chan os.Signal, 1), done: make(chan int, 1)}
	go func() {
		r.done <- run(process{args: args, environ: environ, stdout: &r.stdout, stderr: &r.stderr, interrupts: r.interrupts})
	}()
	return r
}

// stop sends SIGTERM, waits for the daemon to exit, and returns its exit code.
func (r *testDaemon) stop(t *testing.T) int {
	t.Helper()
	r.interrupts <- syscall.SIGTERM
	return r.wait(t)
}

func (r *testDaemon) wait(t *testing.T) int {
	t.Helper()
	select {
	case code := <-r.done:
		return code
	case <-time.After(time.Minute):
		t.Fatalf("the daemon did not exit within a minute; stderr:\n%s", r.stderr.String())
		return 0
	}
}

// get retries a GET of path until the daemon at addr responds, and decodes the JSON response. Tests
// also use it to wait for the daemon to start.
func (r *testDaemon) get(t *testing.T, addr, path string, into any) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; {
		resp, err := http.Get("http://" + addr + path)
		if err == nil {
			defer resp.Body.Close()
			if err := json.NewDecoder(resp.Body).Decode(into); err != nil {
				t.Fatalf("GET %s: %s: %v", path, resp.Status, err)
			}
			return
		}
		select {
		case code := <-r.done:
			t.Fatalf("the daemon exited early with code %d; stderr:\n%s", code, r.stderr.String())
		case <-time.After(10 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			t.Fatalf("GET %s: %v", path, err)
		}
	}
}

// freeAddr returns a loopback address for a daemon, and its port.
func freeAddr() (addr, port string) {
	port = testenv.FreePort()
	return "127.0.0.1:" + port, port
}

// TestFlagSources checks that mesos-master combines flags from the command line, the environment and
// a config file, and warns about unknown variables.
func TestFlagSources(t *testing.T) {
	addr, port := freeAddr()
	file := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(file, []byte("cluster = from the file\nport=1\noffer_timeout=5mins\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	// MESOS_PORT overrides the port in the file. MESOS_SANDBOX and MEZZO_MASTER are not flags of the
	// master, but the latter is known as a variable of the CLI.
	environ := []string{"MESOS_ip=127.0.0.1", "MESOS_PORT=" + port, "MESOS_SANDBOX=/elsewhere", "MEZZO_MASTER=x:1", "MEZZO_CONFIG=" + file}
	r := startDaemon(t, environ, "mesos-master", "--work_dir="+t.TempDir(), "--no-root_submissions", "--slave_ping_timeout=20secs")
	var answer struct{ Flags map[string]string }
	r.get(t, addr, "/flags", &answer)
	// slave_ping_timeout is an alias of agent_ping_timeout. allocation_interval keeps its default.
	for name, want := range map[string]string{
		"ip": "127.0.0.1", "port": port, "root_submissions": "false", "agent_ping_timeout": "20secs",
		"cluster": "from the file", "offer_timeout": "5mins", "allocation_interval": "1secs",
	} {
		if got := answer.Flags[name]; got != want {
			t.Errorf("flag %s is %q, want %q", name, got, want)
		}
	}
	if code := r.stop(t); code != 0 {
		t.Errorf("exit code %d after SIGTERM; stderr:\n%s", code, r.stderr.String())
	}
	if log := r.stderr.String(); !strings.Contains(log, "MESOS_SANDBOX") || strings.Contains(log, "MEZZO_MASTER") {
		t.Errorf("want a warning about MESOS_SANDBOX but not about MEZZO_MASTER, got:\n%s", log)
	}
}

// TestBusyPort checks that a master whose port is in use exits with an error that suggests a fix.
func TestBusyPort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	r := startDaemon(t, nil, "mezzo", "master", "--ip=127.0.0.1", "--insecure", "--port="+port, "--work_dir="+t.TempDir())
	if code := r.wait(t); code != 1 ||
		!strings.Contains(r.stderr.String(), "address already in use: stop the program that uses this port, or choose another --port") {
		t.Errorf("exit code %d; stderr:\n%s", code, r.stderr.String())
	}
}

// TestLocalWithoutAgents checks that `mezzo local --agents=0` starts, and prints its address and the
// commands to try next.
func TestLocalWithoutAgents(t *testing.T) {
	addr, port := freeAddr()
	r := startDaemon(t, nil, "mesos-local", "--port="+port, "--agents=0", "--work_dir="+t.TempDir())
	r.get(t, addr, "/flags", &struct{}{})
	for _, want := range []string{"mezzo is up at http://" + addr + " with 0 agent(s)", "export MEZZO_MASTER=" + addr, "mezzo run busybox"} {
		if !strings.Contains(r.stdout.String(), want) {
			t.Errorf("stdout lacks %q:\n%s", want, r.stdout.String())
		}
	}
	if code := r.stop(t); code != 0 {
		t.Errorf("exit code %d; stderr:\n%s", code, r.stderr.String())
	}
}

// TestLocalTwice checks that a second `mezzo local` with the same work_dir fails, and that the first
// keeps running.
func TestLocalTwice(t *testing.T) {
	dir := t.TempDir()
	addr, port := freeAddr()
	first := startDaemon(t, nil, "mezzo", "local", "--port="+port, "--agents=0", "--work_dir="+dir)
	first.get(t, addr, "/version", &struct{}{})
	second := startDaemon(t, nil, "mezzo", "local", "--port=0", "--agents=0", "--work_dir="+dir)
	if code := second.wait(t); code != 1 || !strings.Contains(second.stderr.String(), dir+" is used by another process") {
		t.Errorf("exit code %d; stderr:\n%s", code, second.stderr.String())
	}
	first.get(t, addr, "/version", &struct{}{})
	first.stop(t)
}

// TestLocalWithoutRoot checks that `mezzo local` names sudo if it may not open its directory.
func TestLocalWithoutRoot(t *testing.T) {
	err := fmt.Errorf("open work_dir: %w", &fs.PathError{Op: "open", Path: "/var/lib/mezzo/local/lock", Err: syscall.EACCES})
	if got := adviseSudo(err, "mezzo local", 1000).Error(); !strings.Contains(got, "run `sudo mezzo local`") {
		t.Errorf("an ordinary user reads %q", got)
	}
	if got := adviseSudo(err, "mezzo local", 0).Error(); strings.Contains(got, "sudo") {
		t.Errorf("root reads %q", got)
	}
}

// TestLocalFailsToStart checks that `mezzo local` exits if it can't set up its agents, here because
// a seccomp profile is missing. By then it has saved a login for its user under $HOME (see
// maintainLogin), which it must remove.
func TestLocalFailsToStart(t *testing.T) {
	home := t.TempDir()
	r := startDaemon(t, []string{"HOME=" + home}, "mezzo", "local", "--port=0", "--work_dir="+t.TempDir(),
		"--isolation=none", "--seccomp_profile_name=missing")
	if code := r.wait(t); code != 1 {
		t.Errorf("exit code %d; stderr:\n%s", code, r.stderr.String())
	}
	if left, _ := filepath.Glob(filepath.Join(home, ".config", "mezzo", "local", "*")); len(left) > 0 {
		t.Errorf("logins were left behind: %v", left)
	}
}

// TestLogFormat checks that with --log_format=json the first log line is JSON and contains the
// flags.
func TestLogFormat(t *testing.T) {
	addr, port := freeAddr()
	r := startDaemon(t, nil, "mezzo", "master", "--ip=127.0.0.1", "--insecure", "--port="+port, "--work_dir="+t.TempDir(),
		"--log_format=json", "--logging_level=INFO")
	r.get(t, addr, "/flags", &struct{}{})
	r.stop(t)
	line, _, _ := strings.Cut(r.stderr.String(), "\n")
	var first struct {
		Msg   string
		Flags map[string]string
	}
	if err := json.Unmarshal([]byte(line), &first); err != nil || first.Msg != "starting" || first.Flags["port"] != port {
		t.Errorf("first line of the log is %q: %v", line, err)
	}
}

// TestLogDir checks that --log_dir copies the log to a file that the API serves, that an invalid
// directory is an error, and that the API also serves an --external_log_file.
func TestLogDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "logs")
	addr, port := freeAddr()
	r := startDaemon(t, nil, "mezzo", "master", "--ip=127.0.0.1", "--insecure", "--port="+port, "--work_dir="+t.TempDir(), "--log_dir="+dir)
	var part struct {
		Data   string
		Offset int
	}
	r.get(t, addr, "/files/read?path=/master/log&offset=0", &part)
	if !strings.Contains(part.Data, "starting") || !strings.Contains(r.stderr.String(), "starting") {
		t.Errorf("read %q, on stderr %q", part.Data, r.stderr.String())
	}
	r.stop(t)
	if text, err := os.ReadFile(filepath.Join(dir, "mezzo-master.log")); err != nil || !strings.Contains(string(text), "stopped") {
		t.Errorf("the file has %q, %v", text, err)
	}

	// The log file now serves as an invalid --log_dir, and then as the --external_log_file.
	file := filepath.Join(dir, "mezzo-master.log")
	r = startDaemon(t, nil, "mezzo", "master", "--ip=127.0.0.1", "--insecure", "--port=0", "--work_dir="+t.TempDir(), "--log_dir="+file)
	if code := r.wait(t); code != 1 || !strings.Contains(r.stderr.String(), "--log_dir") {
		t.Errorf("--log_dir is a regular file: code %d, %q", code, r.stderr.String())
	}
	r = startDaemon(t, nil, "mezzo", "master", "--ip=127.0.0.1", "--insecure", "--port="+port, "--work_dir="+t.TempDir(),
		"--external_log_file="+file)
	// Without an offset parameter, the response's offset is the size of the file.
	r.get(t, addr, "/files/read?path=/master/log", &part)
	if part.Offset == 0 {
		t.Errorf("the API does not serve the external log file: %+v", part)
	}
	r.stop(t)
}
