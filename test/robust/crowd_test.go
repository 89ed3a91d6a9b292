package robust

// These tests check that a master keeps serving when clients connect in large numbers, disappear or
// never read, and that it frees their resources afterwards. They observe the master process from
// outside: its file descriptors, memory and metrics.

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/codec"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/recordio"
	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// crowd is the fixture of these tests: a real master, a fake agent, and a well-behaved framework,
// the bystander, which must receive offers throughout.
type crowd struct {
	master    *daemon
	addr      string
	bystander *framework
	idleFDs   int // the master's open file descriptors before the load
}

// newCrowd starts the fixture. args are extra flags for the master.
func newCrowd(t *testing.T, args ...string) *crowd {
	t.Helper()
	c := &crowd{}
	c.master, c.addr = startMaster(t,
		append([]string{"--allocation_interval=20ms", "--offer_timeout=50ms", "--offer_sizing=whole"}, args...)...)
	node := connectAgent(t, c.addr)
	h := validHello("node")
	h.Agent.Resources = agentTotal.Proto()
	node.sendHello(h)
	node.awaitWelcome()
	// The bystander has its own role, as an important framework would in production.
	c.bystander = subscribe(t, c.addr, &v1.FrameworkInfo{
		User: proto.String("root"), Name: proto.String("bystander"), Role: proto.String("bystander"),
	})
	c.checkServing(t)
	c.idleFDs = c.countFDs(t)
	return c
}

// checkServing checks that the bystander receives an offer, twice in a row.
func (c *crowd) checkServing(t *testing.T) {
	t.Helper()
	c.bystander.t = t
	for range 2 {
		c.bystander.revive()
		c.bystander.awaitFullOffer("node")
		c.bystander.suppress()
	}
}

// countFDs returns the number of the master's open file descriptors.
func (c *crowd) countFDs(t *testing.T) int {
	t.Helper()
	fds, err := os.ReadDir(filepath.Join("/proc", itoa(c.master.cmd.Process.Pid), "fd"))
	if err != nil {
		t.Fatal(err)
	}
	return len(fds)
}

// metric returns one value of the master's /metrics/snapshot.
func (c *crowd) metric(t *testing.T, name string) float64 {
	t.Helper()
	var values map[string]float64
	if err := json.Unmarshal([]byte(httpGet(t, c.addr, "/metrics/snapshot")), &values); err != nil {
		t.Fatal(err)
	}
	v, ok := values[name]
	if !ok {
		t.Fatalf("no metric %s", name)
	}
	return v
}

// checkRecovered waits until the master has closed the connections of the crowd. Then it checks that
// the master uses at most 200 MiB and still sends offers.
func (c *crowd) checkRecovered(t *testing.T) {
	t.Helper()
	testenv.Until(t, "only the bystander is connected", func() bool { return c.metric(t, "master/frameworks_connected") == 1 })
	const spare = 5 // allows for the test's own keep-alive connections
	testenv.Until(t, "descriptors are closed", func() bool { return c.countFDs(t) <= c.idleFDs+spare })
	resident, err := strconv.Atoi(strings.TrimSuffix(procStatus(t, c.master.cmd.Process.Pid, "VmRSS"), " kB"))
	if err != nil || resident > 200<<10 {
		t.Errorf("%d KiB resident, %v", resident, err)
	}
	c.checkServing(t)
}

// subscribeRaw is the format of a raw scheduler API request. It takes the body's length and the
// body.
const subscribeRaw = "POST /api/v1/scheduler HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"

// subscribeWithoutReading sends SUBSCRIBE on a new connection and leaves the response unread.
func subscribeWithoutReading(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn := dial(t, addr)
	if _, err := fmt.Fprintf(conn, subscribeRaw, len(subscribeJSON), subscribeJSON); err != nil {
		t.Fatal(err)
	}
	return conn
}

// TestCrowd checks that hundreds of stalled or short-lived clients neither starve the bystander nor
// leak file descriptors or memory.
func TestCrowd(t *testing.T) {
	c := newCrowd(t)
	t.Run("200 that never read", func(t *testing.T) {
		var conns []net.Conn
		for range 200 {
			conns = append(conns, subscribeWithoutReading(t, c.addr))
		}
		testenv.Until(t, "all are subscribed", func() bool { return c.metric(t, "master/frameworks_connected") == 201 })
		c.checkServing(t)
		for _, conn := range conns {
			conn.Close()
		}
		c.checkRecovered(t)
	})
	t.Run("500 that come and go", func(t *testing.T) {
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				for range 25 {
					conn, err := net.Dial("tcp", c.addr)
					if err != nil {
						t.Error(err)
						return
					}
					fmt.Fprintf(conn, subscribeRaw, len(subscribeJSON), subscribeJSON)
					conn.Read(make([]byte, 1))
					conn.Close()
				}
			})
		}
		c.checkServing(t)
		wg.Wait()
		c.checkRecovered(t)
		if n := strings.Count(httpGet(t, c.addr, "/frameworks"), `"name":"short"`); n > 50 {
			t.Errorf("the master retains %d completed frameworks, want at most 50", n)
		}
	})
	t.Run("500 that never complete a request", func(t *testing.T) {
		var conns []net.Conn
		for i := range 500 {
			conn := dial(t, c.addr)
			if i%2 == 0 {
				io.WriteString(conn, "POST /api/v1/scheduler HTTP/1.1\r\nHo")
			}
			conns = append(conns, conn)
		}
		c.checkServing(t)
		for _, conn := range conns {
			conn.Close()
		}
		c.checkRecovered(t)
	})
	t.Run("agents that come and go", func(t *testing.T) {
		for range 100 {
			p := connectAgent(t, c.addr)
			p.sendHello(validHello("guest"))
			p.awaitWelcome()
			p.disconnect()
		}
		c.checkServing(t)
	})
}

// TestGreed checks that the master drops a framework whose event queue overflows, and keeps serving
// others. The framework repeatedly reconciles 100,000 tasks without reading the updates.
func TestGreed(t *testing.T) {
	c := newCrowd(t)
	greedy, stream := c.stalledFramework(t)
	call := reconcileCall(100_000)
	testenv.Until(t, "the master drops the framework", func() bool {
		status, body := greedy.tryCall(call)
		if status != http.StatusAccepted && status != http.StatusBadRequest {
			t.Fatalf("%d: %s", status, body)
		}
		return status == http.StatusBadRequest
	})
	c.checkServing(t)
	rest, err := io.ReadAll(stream)
	if err != nil || !strings.Contains(string(rest), "not read fast enough") {
		t.Errorf("the stream ends with %q, %v", rest[max(0, len(rest)-300):], err)
	}
}

// TestOutOfDescriptors checks that a master that has run out of file descriptors serves again once
// connections are closed.
func TestOutOfDescriptors(t *testing.T) {
	limited := filepath.Join(t.TempDir(), "mezzo")
	script := "#!/bin/sh\nulimit -n 40\nexec " + native.Binary(t) + ` "$@"` + "\n"
	if err := os.WriteFile(limited, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	d := startCommand(t, exec.Command(limited, "master", "--ip=127.0.0.1", "--port=0", "--work_dir="+t.TempDir()))
	addr := d.address()
	var conns []net.Conn
	for range 100 {
		conns = append(conns, dial(t, addr))
	}
	testenv.Until(t, "the master has run out of file descriptors", func() bool {
		fds, err := os.ReadDir(filepath.Join("/proc", itoa(d.cmd.Process.Pid), "fd"))
		return err == nil && len(fds) >= 40
	})
	for _, conn := range conns {
		conn.Close()
	}
	if body := httpGet(t, addr, "/state"); !json.Valid([]byte(body)) {
		t.Errorf("/state: %.300q", body)
	}
}

// stalledFramework subscribes a framework that can make calls but reads no event after SUBSCRIBED.
// It also returns the unread event stream.
func (c *crowd) stalledFramework(t *testing.T) (*framework, io.Reader) {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(subscribeWithoutReading(t, c.addr)), nil)
	if err != nil {
		t.Fatal(err)
	}
	record, err := recordio.NewReader(resp.Body, 1<<20).Next()
	ev := &scheduler.Event{}
	if err == nil {
		err = codec.JSON.Unmarshal(record, ev)
	}
	if err != nil {
		t.Fatal(err)
	}
	f := &framework{
		t: t, addr: c.addr, streamID: resp.Header.Get("Mesos-Stream-Id"), info: &v1.FrameworkInfo{Id: ev.GetSubscribed().GetFrameworkId()},
	}
	return f, resp.Body
}

// reconcileCall returns a RECONCILE call for n unknown tasks.
func reconcileCall(n int) *scheduler.Call {
	r := &scheduler.Call_Reconcile{}
	for i := range n {
		r.Tasks = append(r.Tasks, &scheduler.Call_Reconcile_Task{TaskId: &v1.TaskID{Value: proto.String(itoa(i))}})
	}
	return &scheduler.Call{Type: scheduler.Call_RECONCILE.Enum(), Reconcile: r}
}
