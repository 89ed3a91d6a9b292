package clients

import (
	"bufio"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// gocode is where Debian's golang-*-dev packages put their sources.
const gocode = "/usr/share/gocode"

// run runs cmd and returns its combined output. The command must succeed.
func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

// timeoutContext returns a context that bounds one external command.
func timeoutContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// buildMesosGo builds testdata/name against Debian's mesos-go in GOPATH mode, and returns the path
// of the binary.
func buildMesosGo(t *testing.T, name string) string {
	t.Helper()
	testenv.NotShort(t, "builds mesos-go")
	if _, err := os.Stat(filepath.Join(gocode, "src/github.com/mesos/mesos-go")); err != nil {
		testenv.Skip(t, "Debian package golang-github-mesos-mesos-go-dev is not installed")
	}
	bin := filepath.Join(t.TempDir(), name)
	build := exec.CommandContext(timeoutContext(t), "go", "build", "-o", bin, ".")
	build.Dir = "testdata/" + name
	build.Env = append(os.Environ(), "GO111MODULE=off", "GOPATH="+gocode)
	run(t, build)
	return bin
}

// TestMesosGoVolume checks that a mesos-go scheduler can reserve resources, use a persistent volume
// and release both. It covers both encodings, and the resource formats with and without
// RESERVATION_REFINEMENT.
func TestMesosGoVolume(t *testing.T) {
	bin := buildMesosGo(t, "mesosgovolume")
	c := native.Start(t)
	for _, args := range [][]string{{"-codec=protobuf"}, {"-codec=json"}, {"-codec=protobuf", "-refined"}, {"-codec=json", "-refined"}} {
		t.Run(strings.Join(args, " "), func(t *testing.T) {
			out := run(t, exec.CommandContext(timeoutContext(t), bin, append(args, "-master="+c.Master)...))
			// The task "reader" succeeds only if it finds the file that an earlier task wrote to the
			// volume.
			if !strings.Contains(out, "reader TASK_FINISHED") || !strings.HasSuffix(out, "all resources released\n") {
				t.Errorf("the scheduler did not read and release its volume:\n%s", out)
			}
		})
	}
}

// TestMesosGoScheduler checks that a mesos-go scheduler runs three tasks to completion, in both
// encodings, with and without MULTI_ROLE, and with an image.
func TestMesosGoScheduler(t *testing.T) {
	bin := buildMesosGo(t, "mesosgo")
	c := native.Start(t)
	for _, tc := range []struct {
		name string
		args []string
	}{
		{"protobuf", []string{"-codec=protobuf"}},
		{"json", []string{"-codec=json"}},
		{"protobuf multi-role", []string{"-codec=protobuf", "-multi-role", "-role=analytics/batch"}},
		{"json multi-role", []string{"-codec=json", "-multi-role", "-role=analytics"}},
		{"image", []string{"-codec=protobuf", "-image=" + c.Image}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			out := run(t, exec.CommandContext(timeoutContext(t), bin, append(tc.args, "-master="+c.Master, "-tasks=3")...))
			if got := strings.Count(out, "TASK_FINISHED"); got != 3 {
				t.Errorf("%d tasks finished, want 3:\n%s", got, out)
			}
		})
	}
}

// TestNpmScheduler checks that a scheduler written with npm's mesos-framework runs two tasks to
// completion.
func TestNpmScheduler(t *testing.T) {
	testenv.NotShort(t, "runs npm")
	if _, err := exec.LookPath("npm"); err != nil {
		testenv.Skip(t, "npm is not installed")
	}
	dir := t.TempDir()
	run(t, exec.CommandContext(timeoutContext(t), "npm", "install", "--silent",
		"--no-audit", "--no-fund", "--prefix", dir, "mesos-framework@0.5.3"))

	c := native.Start(t)
	host, port, err := net.SplitHostPort(c.Master)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(timeoutContext(t), "node", "testdata/npm/scheduler.js")
	cmd.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(dir, "node_modules"), "MASTER_HOST="+host, "MASTER_PORT="+port, "LOG_DIR="+dir)
	out := run(t, cmd)
	// scheduler.js prints one such line per finished task.
	if got := strings.Count(out, "finished: "); got != 2 {
		t.Errorf("%d tasks finished, want 2:\n%s", got, out)
	}
}

// TestTelegraf checks that Telegraf's mesos input can scrape a master and an agent. Telegraf must
// report no missing metric, and the values must reflect the one running task.
func TestTelegraf(t *testing.T) {
	testenv.Long(t)
	// Build Telegraf with only the plugins needed here, and cache it for later runs.
	gobin := filepath.Join(native.Cache(t), "telegraf-1.37.2")
	bin := filepath.Join(gobin, "telegraf")
	if _, err := os.Stat(bin); err != nil {
		install := exec.CommandContext(timeoutContext(t), "go", "install", "-tags", "custom,inputs.mesos,outputs.file,serializers.influx",
			"github.com/influxdata/telegraf/cmd/telegraf@v1.37.2")
		install.Env = append(os.Environ(), "GOBIN="+gobin)
		run(t, install)
	}
	c := native.Start(t)
	c.Run(t, "--name=telegraf-sees-me", "--cpus=0.5", "--mem=64", "--image="+c.Image, "--detach", "--", "sleep", "600")

	conf := filepath.Join(t.TempDir(), "telegraf.conf")
	err := os.WriteFile(conf, []byte(`[agent]
  omit_hostname = true
[[inputs.mesos]]
  timeout = 5000
  masters = ["http://`+c.Master+`"]
  slaves = ["http://`+c.Agents[0]+`"]
[[outputs.file]]
  files = ["stdout"]
  data_format = "influx"
`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	out := run(t, exec.CommandContext(timeoutContext(t), bin, "--config", conf, "--once"))

	// Look for errors ("E!"), and for complaints about metrics that the input expects but did not find.
	for line := range strings.Lines(out) {
		if strings.Contains(line, "key(s)") || strings.Contains(line, "E!") || strings.Contains(line, "not found") {
			t.Errorf("telegraf complains: %s", strings.TrimSpace(line))
		}
	}
	master := parseInfluxFields(out, "role=master")
	agent := parseInfluxFields(out, "role=slave")
	for _, want := range []struct {
		from       map[string]string
		key, value string
	}{
		{master, "master/elected", "1"},
		{master, "master/slaves_active", "1"},
		{master, "master/tasks_running", "1"},
		{master, "master/cpus_used", "0.5"},
		{master, "master/mem_used", "64"},
		{agent, "slave/registered", "1"},
		{agent, "slave/tasks_running", "1"},
		{agent, "slave/cpus_used", "0.5"},
	} {
		if got := want.from[want.key]; got != want.value {
			t.Errorf("%s = %q, want %s", want.key, got, want.value)
		}
	}
	if t.Failed() {
		t.Log(out)
	}
}

// parseInfluxFields parses out as InfluxDB line protocol and returns the fields of all "mesos" lines
// that have the given tag. A line has the form "mesos,TAG=VALUE,… FIELD=VALUE,… TIMESTAMP".
func parseInfluxFields(out, tag string) map[string]string {
	all := map[string]string{}
	s := bufio.NewScanner(strings.NewReader(out))
	s.Buffer(nil, 1<<20)
	for s.Scan() {
		head, rest, ok := strings.Cut(s.Text(), " ")
		if !ok || !strings.HasPrefix(head, "mesos,") || !strings.Contains(head, tag) {
			continue
		}
		body, _, _ := strings.Cut(rest, " ")
		for pair := range strings.SplitSeq(body, ",") {
			k, v, _ := strings.Cut(pair, "=")
			all[k] = strings.TrimSuffix(v, "i") // integers have the suffix i
		}
	}
	return all
}
