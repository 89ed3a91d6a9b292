package native

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
)

// init moves temporary directories out of /tmp so that tests can share them with tasks. Even a task
// that uses the host's file system has a private /tmp.
func init() {
	if os.Getenv("TMPDIR") == "" {
		os.Setenv("TMPDIR", "/var/tmp")
	}
}

// Cluster is a running `mezzo local`: a master and its agents in one process.
type Cluster struct {
	Master string   // host:port
	Agents []string // host:port of each agent's HTTP API
	Image  string   // reference of a busybox image the agents can import
	Dir    string   // temporary directory; Dir/w is the --work_dir

	bin string
	cmd *exec.Cmd
	log string // path of the file that receives stdout and stderr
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

// Binary returns the path of the mezzo under test, from MEZZO_BIN.
func Binary(tb testing.TB) string {
	tb.Helper()
	testenv.NotShort(tb, "starts the built mezzo")
	bin := os.Getenv("MEZZO_BIN")
	if bin == "" {
		testenv.Skip(tb, "MEZZO_BIN is not set: run `make unit`, or `make build` and set it to bin/mezzo")
	}
	return bin
}

// Start starts `mezzo local` with args on a free port and waits until its agent is
// active. When the test ends, the cluster is stopped. If the test failed, its log is
// printed.
func Start(tb testing.TB, args ...string) *Cluster {
	tb.Helper()
	c := &Cluster{bin: Binary(tb)}
	testenv.NeedContainerd(tb)
	// Not t.TempDir, whose names are too long for unix sockets (108 bytes).
	dir, err := os.MkdirTemp("", "mezzo")
	if err != nil {
		tb.Fatal(err)
	}
	c.Dir, c.log = dir, filepath.Join(dir, "log")
	archive := filepath.Join(dir, "busybox.tar")
	if err := imagetest.WriteBusybox(archive, imagetest.Options{}); err != nil {
		tb.Fatal(err)
	}
	c.Image = "file://" + archive
	c.Master = fmt.Sprintf("127.0.0.1:%d", freePort(tb))
	_, port, _ := net.SplitHostPort(c.Master)
	log, err := os.Create(c.log)
	if err != nil {
		tb.Fatal(err)
	}
	defer log.Close()
	if !slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "--resources=") }) {
		args = append(args, "--resources=cpus:4;mem:2048;disk:1024;ports:[31000-31100]")
	}
	c.cmd = exec.Command(c.bin, append([]string{"local", "--ip=127.0.0.1", "--port=" + port, "--work_dir=" + dir + "/w",
		"--isolation=none", "--containerd=private"}, args...)...)
	c.cmd.Stdout, c.cmd.Stderr = log, log
	c.cmd.Env = append(os.Environ(), "MEZZO_MASTER=") // ignore the developer's setting
	if err := c.cmd.Start(); err != nil {
		tb.Fatal(err)
	}
	exited := make(chan error, 1)
	go func() { exited <- c.cmd.Wait() }()
	tb.Cleanup(func() { c.stop(tb, exited) })
	c.await(tb, exited)
	return c
}

// JoinToken returns the token with which an additional agent joins the cluster.
func (c *Cluster) JoinToken(tb testing.TB) string {
	tb.Helper()
	out, err := exec.Command(c.bin, "token", "agent", "--work_dir="+filepath.Join(c.Dir, "w", "master")).CombinedOutput()
	_, token, found := strings.Cut(strings.TrimSpace(string(out)), "--join=")
	if err != nil || !found {
		tb.Fatalf("mezzo token: %v\n%s", err, out)
	}
	return token
}

// PID returns the ID of the process that runs the master and the agents.
func (c *Cluster) PID() int { return c.cmd.Process.Pid }

// FindCrash searches a log for signs of a crash, such as a panic or a data race report. It returns
// an excerpt around the match, or "" if there is none.
func FindCrash(log []byte) string {
	for _, sign := range []string{"panic", "fatal error:", "DATA RACE", "\ngoroutine "} {
		if i := bytes.Index(log, []byte(sign)); i >= 0 {
			return string(log[max(0, i-200):min(len(log), i+400)])
		}
	}
	return ""
}

// stop terminates the cluster and removes its directory. It fails the test if the process does not
// exit cleanly or its log shows a crash. exited delivers the result of cmd.Wait.
func (c *Cluster) stop(tb testing.TB, exited chan error) {
	_ = c.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case err := <-exited:
		if err != nil {
			tb.Errorf("mezzo local ended with %v", err)
		}
	case <-time.After(time.Minute):
		tb.Error("mezzo local did not stop within a minute of SIGTERM")
		_ = c.cmd.Process.Kill()
		<-exited
	}
	log, err := os.ReadFile(c.log)
	if err != nil {
		tb.Error(err)
	}
	if crash := FindCrash(log); crash != "" {
		tb.Errorf("log of mezzo local shows a crash: %s", crash)
	}
	if tb.Failed() {
		tb.Logf("log of mezzo local:\n%s", tail(log, 16<<10))
	}
	if err := os.RemoveAll(c.Dir); err != nil {
		tb.Errorf("removing the cluster's directory: %v", err)
	}
}

// await waits until an agent is active, and sets c.Agents.
func (c *Cluster) await(tb testing.TB, exited chan error) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), 90*time.Second)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		var answer struct {
			Slaves []struct {
				PID    string
				Active bool
			}
		}
		if c.Get(ctx, "http://"+c.Master+"/slaves", &answer) == nil && len(answer.Slaves) > 0 && answer.Slaves[0].Active {
			for _, s := range answer.Slaves {
				_, addr, _ := strings.Cut(s.PID, "@") // a Mesos PID has the form name@host:port
				c.Agents = append(c.Agents, addr)
			}
			return
		}
		select {
		case err := <-exited:
			exited <- err // put it back for stop
			tb.Fatalf("mezzo local ended before its agent was active: %v", err)
		case <-ctx.Done():
			tb.Fatal("no agent became active in time")
		case <-tick.C:
		}
	}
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
	cmd := exec.CommandContext(ctx, c.bin, append([]string{verb, "--master=" + c.Master}, args...)...)
	cmd.Env = append(os.Environ(), "MEZZO_MASTER=") // ignore the developer's setting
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

func freePort(tb testing.TB) int {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port
}

func tail(b []byte, n int) []byte {
	if len(b) > n {
		return b[len(b)-n:]
	}
	return b
}
