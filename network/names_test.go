package network

import (
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
)

// standbyProcess is a standby name server.
type standbyProcess struct {
	t   *testing.T
	pid int
}

// standby waits until the host has a standby.
func (h *host) standby() (p standbyProcess) {
	h.t.Helper()
	testenv.Until(h.t, h.name+" has a standby", func() bool {
		lock, err := os.Open(h.cfg.Dir + "/names/lock")
		if err != nil {
			return false
		}
		defer lock.Close()
		holder := unix.Flock_t{Type: unix.F_WRLCK}
		check(h.t, unix.FcntlFlock(lock.Fd(), unix.F_GETLK, &holder))
		p = standbyProcess{h.t, int(holder.Pid)}
		return holder.Type != unix.F_UNLCK
	})
	return p
}

func (p standbyProcess) read(name string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.pid, name))
	return string(text)
}

func (p standbyProcess) awaitEnd() {
	p.t.Helper()
	testenv.Until(p.t, "the standby has ended", func() bool { // its sockets and its lock outlast its memory
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.pid))
		return len(threads) == 0 || len(threads) == 1 && strings.Contains(p.read("status"), "zombie")
	})
}

func (p standbyProcess) end() {
	check(p.t, syscall.Kill(p.pid, syscall.SIGKILL))
	p.awaitEnd()
}

// TestNamesWithoutTheAgent sends each query only once, so a lost one fails the test.
func TestNamesWithoutTheAgent(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	task := h.task("task", "ann", "a")
	resolves := func(when string) {
		t.Helper()
		for _, server := range []string{"10.43.0.1:53", "127.0.0.11:53"} {
			if !task.resolvesAt(server, "udp", testenv.Timeout) || !task.resolvesAt(server, "tcp", testenv.Timeout) {
				t.Fatalf("the task got no address from %s %s", server, when)
			}
		}
	}
	task.serve(53) // its own name server does not get in the way
	first := h.standby()
	check(t, h.process.Process.Signal(syscall.SIGSTOP))
	must(syscall.Wait4(h.process.Process.Pid, nil, syscall.WUNTRACED, nil)) // until then, a thread may still take a query
	resolves("while the agent was frozen")
	check(t, h.process.Process.Signal(syscall.SIGCONT))

	h.kill()
	resolves("after the agent was killed")
	if h.resolves("udp", testenv.Timeout) {
		t.Error("the standby has answered a client that is no task")
	}

	// A frozen standby does not hold up the next agent, which keeps the port: a client's flow may still lead there.
	check(t, syscall.Kill(first.pid, syscall.SIGSTOP))
	h.start()
	first.awaitEnd()
	resolves("after a restart")
	if sockets := h.sh("ss -Hlnu"); !strings.Contains(sockets, fmt.Sprint(gateway, ":", dnsPort)) {
		t.Errorf("the name server has moved:\n%s", sockets)
	}

	// The agent stops before it has replaced a standby that has died.
	task = h.task("later", "bob", "a")
	h.standby().end()
	h.must("Close", 0)
	h.kill()
	resolves("after the agent was stopped")

	last := h.standby()
	h.sh("for device in $(ip -br link | grep -o '^mzt[0-9a-f]*'); do ip link delete $device; done")
	last.awaitEnd()
}

// TestStandbyIsUnprivileged also checks that it is gone when the agent stops without tasks.
func TestStandbyIsUnprivileged(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	task := h.task("task", "ann", "a")
	standby := h.standby()
	status := strings.Join(strings.Fields(standby.read("status")), " ")
	for _, want := range []string{"Uid: 65534 65534 65534 65534 Gid: 65534 65534 65534 65534", "Groups: NS", "CapPrm: 0000000000000000"} {
		if !strings.Contains(status, want) {
			t.Errorf("the standby's status lacks %q: %s", want, status)
		}
	}
	check(t, h.DoAs(65534, func() error {
		if _, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", standby.pid)); err == nil {
			t.Error("another process of the standby's user reaches its descriptors")
		}
		if _, err := os.ReadFile(h.cfg.Dir + "/names/clients"); err == nil {
			t.Error("another process of the standby's user reads its files")
		}
		if c, err := net.ListenPacket("udp4", fmt.Sprint(gateway, ":", dnsPort)); err == nil {
			t.Error("another process shares the name server's port")
			return c.Close()
		}
		return nil
	}))
	h.end(task)
	h.must("Close", 0)
	standby.awaitEnd()
}
