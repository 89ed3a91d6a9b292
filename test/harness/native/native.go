package native

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
)

// init moves temporary directories out of /tmp so that tests can share them with tasks. Even a task
// that uses the host's file system has a private /tmp.
//
// It also keeps `mezzo run` on the host's network, because the cluster network would change the routes and the firewall of
// this machine. Package netns undoes that within its namespaces.
func init() {
	os.Setenv("MEZZO_NETWORK", "host")
	if os.Getenv("TMPDIR") == "" {
		os.Setenv("TMPDIR", "/var/tmp")
	}
}

// Cluster is a running `mezzo local`: a master and its agents in one process.
type Cluster struct {
	Master string   // host:port
	Agents []string // host:port of each agent's HTTP API
	Image  string   // reference of a busybox image the agents can import
	Dir    string   // temporary directory; Dir/w is the default --work_dir
	// Daemon runs the master and the agents.
	Daemon *Process
}

// Cache returns a directory for downloads that persists across test runs.
func Cache(tb testing.TB) string {
	tb.Helper()
	base, err := os.UserCacheDir()
	if err != nil {
		tb.Fatal(err)
	}
	dir := filepath.Join(base, "mezzo", "test")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		tb.Fatal(err)
	}
	return dir
}

// Start starts `mezzo local` with args on a free port and waits until its agent is
// active. When the test ends, the cluster is stopped. If the test failed, its log is
// printed.
func Start(tb testing.TB, args ...string) *Cluster {
	tb.Helper()
	bin := Binary(tb)
	dir, archive := Workspace(tb)
	port := testenv.FreePort()
	c := &Cluster{Master: "127.0.0.1:" + port, Image: "file://" + archive, Dir: dir}
	args = WithDefaults(args, "--resources=cpus:4;mem:2048;disk:1024;ports:[31000-31100]", "--work_dir="+dir+"/w")
	args = append([]string{"local", "--ip=127.0.0.1", "--port=" + port, "--isolation=none", "--containerd=private"}, args...)
	c.Daemon = (&Process{Bin: bin, Args: args, Strict: true, log: filepath.Join(dir, "log")}).launch(tb)
	var answer struct {
		Slaves []struct {
			PID    string
			Active bool
		}
	}
	c.Daemon.until("an agent is active", func() bool {
		ctx, cancel := context.WithTimeout(tb.Context(), time.Minute)
		defer cancel()
		return c.Get(ctx, "http://"+c.Master+"/slaves", &answer) == nil && len(answer.Slaves) > 0 && answer.Slaves[0].Active
	})
	for _, s := range answer.Slaves {
		_, addr, _ := strings.Cut(s.PID, "@") // a Mesos PID has the form name@host:port
		c.Agents = append(c.Agents, addr)
	}
	return c
}

// WithDefaults returns flags, and each default "--name=value" whose name flags lacks. A daemon refuses a flag that is given twice.
func WithDefaults(flags []string, defaults ...string) []string {
	all := slices.Clone(flags)
	for _, preset := range defaults {
		name, _, _ := strings.Cut(preset, "=")
		if !slices.ContainsFunc(flags, func(flag string) bool { return strings.HasPrefix(flag, name+"=") }) {
			all = append(all, preset)
		}
	}
	return all
}

// ShortDir is like TempDir, whose names are too long for unix sockets (108 bytes).
func ShortDir(tb testing.TB) string {
	tb.Helper()
	dir, err := os.MkdirTemp("", "mezzo")
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			tb.Error(err)
		}
	})
	return dir
}

// Workspace returns a ShortDir, and the path of a busybox image in it. It skips the test if containerd can't run.
func Workspace(tb testing.TB) (dir, archive string) {
	tb.Helper()
	testenv.NeedContainerd(tb)
	dir = ShortDir(tb)
	archive = filepath.Join(dir, "busybox.tar")
	if err := imagetest.WriteBusybox(archive, imagetest.Options{}); err != nil {
		tb.Fatal(err)
	}
	return dir, archive
}

// JoinToken returns the token with which an additional agent joins the cluster.
func (c *Cluster) JoinToken(tb testing.TB) string {
	tb.Helper()
	return JoinToken(tb, "agent", filepath.Join(c.Dir, "w", "master"))
}

// JoinToken returns the token with which a "master" or an "agent" joins a cluster. It waits until the master whose work_dir is
// masterDir has created the certificate authority.
func JoinToken(tb testing.TB, kind, masterDir string) (token string) {
	tb.Helper()
	var out []byte
	defer func() {
		if token == "" {
			tb.Logf("mezzo token %s: %s", kind, out)
		}
	}()
	testenv.Until(tb, "the master has a join token", func() bool {
		var err error
		if out, err = exec.Command(Binary(tb), "token", kind, "--work_dir="+masterDir).CombinedOutput(); err == nil {
			_, token, _ = strings.Cut(strings.TrimSpace(string(out)), "--join=")
		}
		return token != ""
	})
	return token
}

// Get fetches the JSON document at url and decodes it into v.
func (c *Cluster) Get(ctx context.Context, url string, v any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s: %s", url, resp.Status, body)
	}
	return json.Unmarshal(body, v)
}

// Command returns the command `mezzo VERB args…` for this cluster.
func (c *Cluster) Command(ctx context.Context, verb string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.Daemon.Bin, append([]string{verb, "--master=" + c.Master}, args...)...)
	cmd.Env = slices.Concat(os.Environ(), []string{"MEZZO_MASTER="}, diskEnv(cmd.Args[1:])) // ignore the developer's master
	return cmd
}

// Run runs `mezzo run args…` and returns the output of the task. The task must succeed.
func (c *Cluster) Run(tb testing.TB, args ...string) string {
	tb.Helper()
	var stdout, stderr bytes.Buffer
	cmd := c.Command(tb.Context(), "run", args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		tb.Fatalf("mezzo run %s: %v\n%s%s", strings.Join(args, " "), err, &stdout, &stderr)
	}
	return stdout.String()
}
