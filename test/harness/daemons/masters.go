package daemons

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"testing"
	"time"

	"mezzo/api/mesos/mesosjson"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// Masters is a group of master processes. Procs[i] listens on Addrs[i]; tests that start the
// masters themselves may leave Procs empty.
type Masters struct {
	T     testing.TB
	Addrs []string
	Procs []*native.Process
}

// FreeAddrs returns n distinct loopback addresses, whose ports no other test uses.
func FreeAddrs(n int) (addrs []string) {
	for range n {
		addrs = append(addrs, testenv.FreeAddr())
	}
	return addrs
}

// LaunchMasters starts a master on each address, with args as additional flags.
func LaunchMasters(t testing.TB, addrs []string, args ...string) *Masters {
	t.Helper()
	m := &Masters{T: t, Addrs: addrs}
	for _, addr := range m.Addrs {
		m.Procs = append(m.Procs, native.Launch(t, append(m.Args(addr, t.TempDir()), args...)...))
	}
	return m
}

// Args returns the command line for a master with the given address and work directory.
func (m *Masters) Args(addr, dir string) []string {
	return []string{"master", "--ip=127.0.0.1", PortFlag(addr), "--work_dir=" + dir, "--allocation_interval=100ms"}
}

// Get requests path from the master or agent at addr without following redirects. It returns the
// HTTP status, or 0 on an error. If into is not nil, the JSON body of a 200 response is decoded
// into it.
func Get(addr, path string, into any) int {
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

// IsLeader reports whether the master at addr is the leader. Followers respond with a redirect, or
// with 503 if there is no leader.
func IsLeader(addr string) bool {
	status := Get(addr, "/state", nil)
	return status == http.StatusOK || status == http.StatusUnauthorized // a closed cluster's leader responds 401
}

// AwaitLeader waits until a master is the leader and returns its index. The optional argument is
// the index of one master to ignore.
func (m *Masters) AwaitLeader(except ...int) (leader int) {
	m.T.Helper()
	testenv.Until(m.T, "a master leads", func() bool {
		for i, addr := range m.Addrs {
			if (len(except) == 0 || except[0] != i) && IsLeader(addr) {
				leader = i
				return true
			}
		}
		return false
	})
	return leader
}

// MasterCall sends {"type": callType, argsField: args} to the master's operator API and returns the
// HTTP status. It replaces resource lists in args with their Mesos JSON encoding.
func MasterCall(t *testing.T, master, callType, argsField string, args Object) int {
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
	body, err := json.Marshal(Object{"type": callType, argsField: args})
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
