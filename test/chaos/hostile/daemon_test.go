package hostile

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/test/harness/native"
)

// waitTimeout bounds how long a test waits for an event or a response.
const waitTimeout = time.Minute

// start runs `mezzo args…`, which must survive the test unless the test waits for its exit. Authentication is off, so
// that hostile input reaches the code under test.
func start(t testing.TB, args ...string) *native.Process {
	t.Helper()
	p := native.Launch(t, args...)
	p.Strict = true
	return p
}

// startMaster starts a master without agents and returns it with its listen address.
func startMaster(t testing.TB, args ...string) (d *native.Process, addr string) {
	t.Helper()
	const keepAgents = "--max_agent_ping_timeouts=1000" // fake agents answer no pings, and must outlast a slow test
	d = start(t, append([]string{"master", "--ip=127.0.0.1", "--port=0", "--work_dir=" + t.TempDir(), keepAgents}, args...)...)
	return d, address(d)
}

// address waits until the master logs its listen address, and returns the address.
func address(d *native.Process) string {
	d.AwaitLog(" addr=")
	_, rest, _ := strings.Cut(d.Log(), " addr=")
	addr, _, _ := strings.Cut(rest, " ")
	return addr
}

// dial opens a TCP connection that is closed when the test ends.
func dial(t testing.TB, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// procStatus returns a field of /proc/PID/status, including its unit, such as "1024 kB".
func procStatus(t testing.TB, pid int, field string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("/proc", itoa(pid), "status"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if name, value, _ := strings.Cut(line, ":"); name == field {
			return strings.TrimSpace(value)
		}
	}
	t.Fatalf("no %s in the status of process %d", field, pid)
	return ""
}
