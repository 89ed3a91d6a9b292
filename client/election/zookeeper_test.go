package election

// This file provides a real ZooKeeper, from Debian's package, for the other test files. Each
// test gets a server with its own directory and port, and a short tick (ZooKeeper's unit of time)
// so that sessions expire quickly. A proxy in front of the server injects network faults.

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"mezzo/internal/testenv"
)

const zooKeeperJar = "/usr/share/java/zookeeper.jar"

// server is a ZooKeeper server process.
type server struct {
	t         testing.TB
	dir       string
	port      string
	mainClass string
	cmd       *exec.Cmd
	done      chan struct{} // closed when the process has exited
}

// startServer starts a standalone ZooKeeper and waits until it serves clients.
func startServer(t testing.TB) *server {
	t.Helper()
	s := newServer(t, "")
	s.mainClass = "org.apache.zookeeper.server.ZooKeeperServerMain"
	s.start()
	s.awaitServing()
	return s
}

// startServers starts a three-server ZooKeeper and waits until all servers serve clients. A server
// needs ten seconds (40 ticks) to notice that it has lost its peers.
func startServers(t testing.TB) []*server {
	t.Helper()
	peers := "initLimit=40\nsyncLimit=40\n"
	for i := range 3 {
		peers += fmt.Sprintf("server.%d=%s:%s\n", i+1, testenv.FreeAddr(), testenv.FreePort())
	}
	var all []*server
	for i := range 3 {
		s := newServer(t, peers)
		s.mainClass = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
		if err := os.Mkdir(filepath.Join(s.dir, "data"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(s.dir, "data", "myid"), fmt.Append(nil, i+1), 0o600); err != nil {
			t.Fatal(err)
		}
		all = append(all, s)
		s.start()
	}
	for _, s := range all {
		s.awaitServing()
	}
	return all
}

// newServer writes a server's configuration but does not start it. It skips the test if ZooKeeper is
// not installed.
func newServer(t testing.TB, extraConfig string) *server {
	t.Helper()
	testenv.NotShort(t, "starts a ZooKeeper")
	if _, err := os.Stat(zooKeeperJar); err != nil {
		testenv.Skip(t, "Debian's package zookeeper is not installed: run test/deps.sh native")
	}
	testenv.NeedProgram(t, "java")
	s := &server{t: t, dir: t.TempDir(), port: testenv.FreePort()}
	// A session may be as short as two ticks.
	conf := fmt.Sprintf("tickTime=250\ndataDir=%s/data\nclientPort=%s\nclientPortAddress=127.0.0.1\n"+
		"admin.enableServer=false\nforceSync=no\n4lw.commands.whitelist=srvr\nmaxClientCnxns=0\n%s", s.dir, s.port, extraConfig)
	if err := os.WriteFile(filepath.Join(s.dir, "zoo.cfg"), []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.kill)
	return s
}

func (s *server) start() {
	s.t.Helper()
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	s.cmd = exec.Command("java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-cp", zooKeeperJar,
		s.mainClass, filepath.Join(s.dir, "zoo.cfg"))
	s.cmd.Stdout, s.cmd.Stderr = log, log
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := s.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.done = make(chan struct{})
	go func(cmd *exec.Cmd, done chan struct{}) {
		_ = cmd.Wait() // killed
		close(done)
	}(s.cmd, s.done)
}

// awaitServing waits until the server accepts clients, and fails the test if it exits.
func (s *server) awaitServing() {
	s.t.Helper()
	testenv.Until(s.t, "ZooKeeper serves", func() bool {
		select {
		case <-s.done:
			text, _ := os.ReadFile(filepath.Join(s.dir, "log"))
			s.t.Fatalf("ZooKeeper exited:\n%s", text)
		default:
		}
		return s.mode() != ""
	})
}

// mode returns the server's role: standalone, leader or follower; empty if it does
// not serve.
func (s *server) mode() string {
	c, err := net.Dial("tcp", s.addr())
	if err != nil {
		return ""
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Second))
	_, _ = io.WriteString(c, "srvr") // the status command; "ruok" succeeds even before the server serves clients
	b, _ := io.ReadAll(c)
	_, mode, _ := strings.Cut(string(b), "Mode: ")
	mode, _, _ = strings.Cut(mode, "\n")
	return mode
}

// suspend freezes the server process until resume is called.
func (s *server) suspend() { _ = s.cmd.Process.Signal(syscall.SIGSTOP) }
func (s *server) resume()  { _ = s.cmd.Process.Signal(syscall.SIGCONT) }

// kill ends the server as a crash would; start brings it back.
func (s *server) kill() {
	if s.cmd == nil || s.cmd.Process == nil {
		return
	}
	_ = s.cmd.Process.Kill()
	<-s.done
}

func (s *server) addr() string { return "127.0.0.1:" + s.port }

// rawClient returns a plain ZooKeeper client that bypasses the code under test.
func (s *server) rawClient(t testing.TB) *zk.Conn {
	t.Helper()
	c, _, err := zk.Connect([]string{s.addr()}, 10*time.Second, zk.WithLogger(discardLogger{}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

// proxy is a TCP proxy that can stall or break the connections to a server.
type proxy struct {
	listener net.Listener
	to       string // the server's address

	mu          sync.Mutex
	conns       map[net.Conn]struct{}
	gate        chan struct{} // closed while data may flow; partition replaces it with a channel that blocks
	partitioned bool
}

// startProxy starts a proxy for the server at serverAddr. It stops when the test ends.
func startProxy(t testing.TB, serverAddr string) *proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{listener: l, to: serverAddr, conns: make(map[net.Conn]struct{}), gate: make(chan struct{})}
	close(p.gate)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { p.serve(c) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		p.heal()
		p.cut()
		wg.Wait()
	})
	return p
}

func (p *proxy) addr() string { return p.listener.Addr().String() }

func (p *proxy) serve(c net.Conn) {
	s, err := net.Dial("tcp", p.to)
	if err != nil {
		_ = c.Close()
		return
	}
	p.mu.Lock()
	p.conns[c], p.conns[s] = struct{}{}, struct{}{}
	p.mu.Unlock()
	var wg sync.WaitGroup
	forward := func(from, to net.Conn) {
		defer from.Close()
		defer to.Close()
		buf := make([]byte, 32<<10)
		for {
			n, err := from.Read(buf)
			p.mu.Lock()
			gate := p.gate
			p.mu.Unlock()
			<-gate
			if _, writeErr := to.Write(buf[:n]); err != nil || writeErr != nil {
				return
			}
		}
	}
	wg.Go(func() { forward(c, s) })
	wg.Go(func() { forward(s, c) })
	wg.Wait()
	p.mu.Lock()
	delete(p.conns, c)
	delete(p.conns, s)
	p.mu.Unlock()
}

// partition stops forwarding data but keeps the connections open.
func (p *proxy) partition() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.partitioned {
		p.partitioned, p.gate = true, make(chan struct{})
	}
}

// heal ends a partition.
func (p *proxy) heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.partitioned {
		p.partitioned = false
		close(p.gate)
	}
}

// cut breaks all connections; new ones are served.
func (p *proxy) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		_ = c.Close()
	}
}

// testLog returns a logger that writes to the test's output.
func testLog(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelInfo}))
}

// runPython runs a script with Debian's Python, which has the ZooKeeper client kazoo, and returns its stdout.
func runPython(ctx context.Context, t testing.TB, script string, args ...string) string {
	t.Helper()
	const interpreter = "/usr/bin/python3"
	if err := exec.Command(interpreter, "-c", "import kazoo").Run(); err != nil {
		testenv.Skip(t, "Debian's package python3-kazoo is not installed: run test/deps.sh native")
	}
	cmd := exec.CommandContext(ctx, interpreter, append([]string{script}, args...)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, &stderr)
	}
	return string(out)
}

// causeOf returns why a leader's term ended, given the term's context. It fails the test if ctx is not done.
func causeOf(t testing.TB, ctx context.Context) error {
	t.Helper()
	err := context.Cause(ctx)
	if err == nil {
		t.Error("the term has not ended")
	}
	return err
}
