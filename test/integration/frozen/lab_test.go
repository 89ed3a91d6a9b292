package frozen

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// The paths that a set may contain. Each host has its own /run, so they are the same on all machines.
const (
	root      = "/run/frozen"
	image     = "file://" + root + "/box.tar"
	masterDir = root + "/disk/master"
	agentDir  = root + "/disk/agent"
)

// set describes a directory of testdata.
type set struct {
	Release string    `json:"release"`
	Stopped time.Time `json:"stopped"`
	// The IDs that the release has chosen:
	Snapshot string            `json:"snapshot"` // of the volume shop_data
	Jobs     map[string]string `json:"jobs"`     // by name
}

// since reports whether the set is from a release or a later one.
func (s set) since(release string) bool {
	numbers := func(release string) []int {
		var major, minor, patch int
		_, _ = fmt.Sscanf(release, "%d.%d.%d", &major, &minor, &patch) // all callers have that form
		return []int{major, minor, patch}
	}
	return slices.Compare(numbers(s.Release), numbers(release)) >= 0
}

func readSet(t *testing.T, release string) (s set) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", release, "set.json"))
	check(t, err)
	check(t, json.Unmarshal(data, &s))
	return s
}

// lab has the machines of a set: h1 with the master and an agent, h2 with an agent, and the users' computer.
type lab struct {
	*netns.Network
	set
	t            *testing.T
	files        string // the set's directory
	h1, h2, desk *netns.Host
	daemons      []*netns.Process
	requests     testenv.Output // the paths of the requests that the webhook's server has received, one in each line
}

func newLab(t *testing.T, n *netns.Network, s set) *lab {
	files, err := filepath.Abs(filepath.Join("testdata", s.Release))
	check(t, err)
	l := &lab{Network: n, set: s, t: t, files: files}
	l.h1, l.h2, l.desk = l.addHost("h1"), l.addHost("h2"), l.addHost("desk")
	server := &http.Server{ReadHeaderTimeout: testenv.Timeout, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(&l.requests, r.URL.Path+"\n")
	})}
	listener := l.desk.Listen(":8080")
	go func() { _ = server.Serve(listener) }() // it ends with the listener
	return l
}

func (l *lab) addHost(name string) *netns.Host {
	h := l.AddHost(name, 4096)
	h.Sh(fmt.Sprintf("mkdir -p %[1]s/disk; mount --bind %[2]s %[1]s/disk; cp %[3]s %[1]s/box.tar",
		root, h.Disk, strings.TrimPrefix(l.Busybox(), "file://")))
	h.Disk = root + "/disk"
	return h
}

// startDaemon runs a daemon until the test ends. It prints the daemon's log if the test fails.
func (l *lab) startDaemon(h *netns.Host, args ...string) {
	p := h.Spawn(append([]string{l.Binary}, args...)...)
	l.daemons = append(l.daemons, p)
	l.t.Cleanup(func() {
		if log := p.Output(); l.t.Failed() {
			l.t.Logf("the log of the %s on %s ends with:\n%s", args[0], h, log[max(0, len(log)-8<<10):])
		}
	})
}

func (l *lab) startMaster(h *netns.Host, flags ...string) {
	l.startDaemon(h, append([]string{"master", "--ip=" + h.IP, "--work_dir=" + masterDir}, flags...)...)
}

func agentArgs(h *netns.Host, flags ...string) []string {
	return append([]string{
		"agent", "--ip=" + h.IP, "--work_dir=" + agentDir, "--master=h1:5050", "--isolation=none", "--containerd=private",
		"--resources=cpus:8;mem:8192;disk:1000",
	}, flags...)
}

// user runs command lines on the users' computer, in root.
type user struct {
	l     *lab
	name  string
	shell netns.Shell
}

func (l *lab) user(name string) user {
	return user{l, name, l.desk.Shell().With("HOME=" + root + "/home/" + name)}
}

func (u user) try(line string) (output string, ok bool) {
	return u.shell.Run("set -e; cd " + root + "; " + line)
}

// do runs a line that must succeed, and returns its stdout.
func (u user) do(line string) string {
	u.l.t.Helper()
	u.l.Logf("%s: %.100s", u.name, line)
	p := u.shell.Spawn("set -e; cd " + root + "; " + line)
	if p.Wait() != 0 {
		u.l.t.Fatalf("%s: %s:\n%s", u.name, line, p.Output())
	}
	return p.Stdout.String()
}

// await repeats a line until it succeeds, and prints a text.
func (u user) await(line, want string) {
	u.l.t.Helper()
	output, ok := "", false
	defer func() {
		if !ok {
			u.l.t.Logf("its last output:\n%s", output)
		}
	}()
	u.l.Until(fmt.Sprintf("%s prints %q", line, want), func() bool {
		if slices.ContainsFunc(u.l.daemons, (*netns.Process).Ended) {
			u.l.t.Fatal("a daemon has ended")
		}
		output, ok = u.try(line)
		ok = ok && strings.Contains(output, want)
		return ok
	})
}

// logIn logs in to the master on h, as soon as that answers.
func (u user) logIn(h *netns.Host, flags string) {
	u.l.t.Helper()
	u.l.Until("the master has a certificate", func() bool {
		certificate, err := os.ReadFile(h.Path(masterDir + "/identity/authority.crt"))
		return err == nil && os.WriteFile(u.l.desk.Path(root+"/authority.crt"), certificate, 0o600) == nil
	})
	u.await(fmt.Sprintf("echo %s | mezzo login --master=%s:5050 --ca-cert=authority.crt %s %s", password(u.name), h, flags, u.name), "")
}

// write creates a file below root on the users' computer.
func (l *lab) write(name, text string) {
	path := l.desk.Path(filepath.Join(root, name))
	check(l.t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(l.t, os.WriteFile(path, []byte(text), 0o644))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
