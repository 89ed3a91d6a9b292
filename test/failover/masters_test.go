package failover

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesosjson"
	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// masters is a group of master processes. procs[i] listens on addrs[i]; tests that start the
// masters themselves may leave procs empty.
type masters struct {
	t     testing.TB
	addrs []string
	procs []*native.Process
}

// freeAddrs returns n distinct loopback addresses, whose ports no other test uses.
func freeAddrs(n int) (addrs []string) {
	for range n {
		addrs = append(addrs, "127.0.0.1:"+testenv.FreePort())
	}
	return addrs
}

// launchMasters starts a master on each address, with args as additional flags.
func launchMasters(t testing.TB, addrs []string, args ...string) *masters {
	t.Helper()
	m := &masters{t: t, addrs: addrs}
	for _, addr := range m.addrs {
		m.procs = append(m.procs, native.Launch(t, append(m.args(addr, t.TempDir()), args...)...))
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
	if err != nil {
		return 0
	}
	if into != nil && resp.StatusCode == http.StatusOK && json.Unmarshal(body, into) != nil {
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

// masterCall sends {"type": callType, argsField: args} to the master's operator API and returns the
// HTTP status. It replaces resource lists in args with their Mesos JSON encoding.
func masterCall(t *testing.T, master, callType, argsField string, args object) int {
	t.Helper()
	for field, v := range args {
		list, ok := v.([]*v1.Resource)
		if !ok {
			continue
		}
		var all []json.RawMessage
		for _, r := range list {
			b, err := mesosjson.Marshal(r)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, b)
		}
		args[field] = all
	}
	body, err := json.Marshal(object{"type": callType, argsField: args})
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.Post("http://"+master+"/api/v1", "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); resp.StatusCode >= 400 {
		t.Logf("%s: %d %s %v", callType, resp.StatusCode, text, err)
	}
	return resp.StatusCode
}
