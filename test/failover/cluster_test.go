package failover

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// waitTimeout bounds the wait for a process to exit or for a framework's teardown.
const waitTimeout = 2 * time.Minute

// process is a `mezzo args…` process that a test can kill and restart. All its runs append to the
// same log file.
type process struct {
	t    testing.TB
	bin  string // binary for the next start; empty means the mezzo under test
	args []string
	log  string // path of the log file
	cmd  *exec.Cmd
	done chan struct{} // closed when the current run exits
}

// launch starts `mezzo args…`. When the test ends, the process is stopped and its log is checked
// for crashes.
func launch(t testing.TB, args ...string) *process {
	t.Helper()
	return launchAs(t, "", args...)
}

// launchAs is like launch, but runs the binary bin.
func launchAs(t testing.TB, bin string, args ...string) *process {
	t.Helper()
	p := &process{t: t, bin: bin, args: args, log: filepath.Join(t.TempDir(), "log")}
	p.start()
	t.Cleanup(func() {
		p.signal(syscall.SIGCONT) // in case the test left it suspended
		p.signal(syscall.SIGTERM)
		select {
		case <-p.done:
		case <-time.After(waitTimeout):
			t.Errorf("mezzo %s did not exit after SIGTERM", args[0])
			p.kill()
		}
		log, err := os.ReadFile(p.log)
		if crash := native.Wreckage(log); err != nil || crash != "" {
			t.Errorf("log of mezzo %s: %v %s", args[0], err, crash)
		}
		if t.Failed() {
			t.Logf("log of mezzo %s:\n%s", strings.Join(args, " "), log[max(0, len(log)-6000):])
		}
	})
	return p
}

func (p *process) start() {
	p.t.Helper()
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		p.t.Fatal(err)
	}
	defer log.Close()
	bin := p.bin
	if bin == "" {
		bin = native.Binary(p.t)
	}
	p.cmd = exec.Command(bin, p.args...)
	p.cmd.Stdout, p.cmd.Stderr = log, log
	p.cmd.Env = append(os.Environ(), "MEZZO_MASTER=")
	if _, isSet := os.LookupEnv("MEZZO_INSECURE"); !isSet {
		// Most tests are not about authentication, so it is off by default. Flags override this
		// variable, and older releases ignore it.
		p.cmd.Env = append(p.cmd.Env, "MEZZO_INSECURE=true")
	}
	if err := p.cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	cmd, done := p.cmd, make(chan struct{})
	p.done = done
	go func() { _ = cmd.Wait(); close(done) }()
}

func (p *process) signal(s os.Signal) { _ = p.cmd.Process.Signal(s) } // it may have ended

func (p *process) kill() {
	p.signal(syscall.SIGKILL)
	<-p.done
}

// masters is a group of master processes. procs[i] listens on addrs[i]; tests that start the
// masters themselves may leave procs empty.
type masters struct {
	t     testing.TB
	addrs []string
	procs []*process
}

// freeAddrs returns n distinct loopback addresses whose ports are currently free.
func freeAddrs(t testing.TB, n int) (addrs []string) {
	t.Helper()
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs
}

// launchMasters starts a master on each address, with args as additional flags.
func launchMasters(t testing.TB, addrs []string, args ...string) *masters {
	t.Helper()
	m := &masters{t: t, addrs: addrs}
	for _, addr := range m.addrs {
		m.procs = append(m.procs, launch(t, append(m.args(addr, t.TempDir()), args...)...))
	}
	return m
}

// args returns the command line for a master with the given address and work directory.
func (m *masters) args(addr, dir string) []string {
	_, port, _ := net.SplitHostPort(addr)
	return []string{"master", "--ip=127.0.0.1", "--port=" + port, "--work_dir=" + dir, "--allocation_interval=100ms"}
}

// get requests path from the master or agent at addr without following redirects. It returns the
// HTTP status, or 0 on an error. If into is not nil, the JSON body of a 200 response is decoded
// into it.
func get(addr, path string, into any) int {
	client := http.Client{Timeout: time.Second, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Get("http://" + addr + path)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || into != nil && resp.StatusCode == http.StatusOK && json.Unmarshal(body, into) != nil {
		return 0
	}
	return resp.StatusCode
}

// isLeader reports whether the master at addr is the leader. Followers respond with a redirect, or
// with 503 if there is no leader.
func isLeader(addr string) bool {
	status := get(addr, "/state", nil)
	return status == http.StatusOK || status == http.StatusUnauthorized // a closed cluster's leader responds 401
}

// awaitLeader waits until a master is the leader and returns its index. The optional argument is
// the index of one master to ignore.
func (m *masters) awaitLeader(except ...int) (leader int) {
	m.t.Helper()
	testenv.Until(m.t, "a master leads", func() bool {
		for i, addr := range m.addrs {
			if (len(except) == 0 || except[0] != i) && isLeader(addr) {
				leader = i
				return true
			}
		}
		return false
	})
	return leader
}
