package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/setns"
	"mezzo/internal/testenv"
)

// portOf returns the port of a host:port address as a protobuf field.
func portOf(t *testing.T, addr string) *uint32 {
	t.Helper()
	_, text, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		t.Fatal(err)
	}
	return proto.Uint32(uint32(n))
}

// TestHTTP checks the outcomes of HTTP checks for various status codes, redirects, TLS and a
// timeout. An empty Target makes a check connect from the test's own network namespace. Outcome.Done
// means that a response arrived, and Outcome.OK that the check passed.
func TestHTTP(t *testing.T) {
	stuck := make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc("/fine", func(_ http.ResponseWriter, r *http.Request) {
		// A task could aim its check at `mezzo local`, which trusts the local user that opened the
		// connection: the agent's user, root. A Via header turns that trust off.
		if r.Header.Get("Via") == "" {
			t.Error("a check has no Via header, so `mezzo local` would treat it as a request from root")
		}
	})
	mux.HandleFunc("/broken", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) })
	mux.HandleFunc("/moved", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/fine", http.StatusFound) })
	mux.HandleFunc("/loop", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/loop", http.StatusFound) })
	mux.HandleFunc("/stuck", func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-stuck:
		case <-r.Context().Done():
		}
	})
	plain, secure := httptest.NewServer(mux), httptest.NewTLSServer(mux)
	defer secure.Close()
	defer plain.Close()
	defer close(stuck)
	for _, row := range []struct {
		scheme, path string
		statuses     []uint32 // codes that count as healthy; nil means 200 to 399
		want         Outcome
	}{
		{"", "/fine", nil, Outcome{Done: true, OK: true, Code: 200}},
		{"http", "/moved", nil, Outcome{Done: true, OK: true, Code: 200}},
		{"https", "/fine", nil, Outcome{Done: true, OK: true, Code: 200}},
		{"", "/broken", nil, Outcome{Done: true, Code: 503, Why: "it answers with 503 Service Unavailable"}},
		{"", "/broken", []uint32{503}, Outcome{Done: true, OK: true, Code: 503}},
		{"", "/fine", []uint32{503}, Outcome{Done: true, Code: 200, Why: "it answers with 200 OK"}},
		{"", "/stuck", nil, Outcome{Why: "it did not answer in time"}},
	} {
		h := &v1.HealthCheck{Type: v1.HealthCheck_HTTP.Enum(), Http: &v1.HealthCheck_HTTPCheckInfo{
			Port: portOf(t, plain.Listener.Addr().String()), Path: &row.path, Statuses: row.statuses,
		}}
		if row.scheme != "" {
			h.Http.Scheme = &row.scheme
		}
		if row.scheme == "https" {
			h.Http.Port = portOf(t, secure.Listener.Addr().String())
		}
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		if got := RunHealthCheck(ctx, Target{}, h); got != row.want {
			t.Errorf("%s %s: got %+v, want %+v", row.scheme, row.path, got, row.want)
		}
		cancel()
	}
	check := &v1.CheckInfo{Type: v1.CheckInfo_HTTP.Enum(),
		Http: &v1.CheckInfo_Http{Port: portOf(t, plain.Listener.Addr().String()), Path: proto.String("/loop")}}
	if got := RunCheck(t.Context(), Target{}, check); got.Done || !strings.Contains(got.Why, "too many redirects") {
		t.Errorf("redirect loop: unexpected outcome %+v", got)
	}
	// Unlike a health check, a general check accepts any status code.
	check.Http.Path = proto.String("/broken")
	if got := RunCheck(t.Context(), Target{}, check); got != (Outcome{Done: true, OK: true, Code: 503}) {
		t.Errorf("general check: got %+v, want OK with code 503", got)
	}
}

// TestTCP checks that a TCP check succeeds while the port is open, and fails once it is closed.
func TestTCP(t *testing.T) {
	l := testenv.Listen(t)
	c := &v1.CheckInfo{Type: v1.CheckInfo_TCP.Enum(), Tcp: &v1.CheckInfo_Tcp{Port: portOf(t, l.Addr().String())}}
	h := &v1.HealthCheck{Type: v1.HealthCheck_TCP.Enum(), Tcp: &v1.HealthCheck_TCPCheckInfo{Port: c.Tcp.Port}}
	for _, got := range []Outcome{RunCheck(t.Context(), Target{}, c), RunHealthCheck(t.Context(), Target{}, h)} {
		if !got.OK {
			t.Errorf("open port: got %+v, want OK", got)
		}
	}
	l.Close()
	if got := RunCheck(t.Context(), Target{}, c); got.OK || !got.Done || !strings.Contains(got.Why, "refused") {
		t.Errorf("closed port: got %+v, want connection refused", got)
	}
}

// TestCommand checks the outcome of a command that succeeds, fails, or can't be started.
func TestCommand(t *testing.T) {
	h := &v1.HealthCheck{Type: v1.HealthCheck_COMMAND.Enum(), Command: &v1.CommandInfo{Value: proto.String("x")}}
	for _, row := range []struct {
		code int
		err  error
		want Outcome
	}{
		{0, nil, Outcome{Done: true, OK: true}},
		{4, nil, Outcome{Done: true, Code: 4, Why: "its command exited with status 4", Output: "some output"}},
		{0, errors.New("no shell"), Outcome{Why: "no shell"}},
	} {
		run := func(context.Context, *v1.CommandInfo) (int, string, error) { return row.code, "some output", row.err }
		if got := RunHealthCheck(t.Context(), Target{Run: run}, h); got != row.want {
			t.Errorf("exit code %d, error %v: got %+v, want %+v", row.code, row.err, got, row.want)
		}
	}
}

// TestNetns checks that a check connects from the target's network namespace, using a port that is
// open only there.
func TestNetns(t *testing.T) {
	testenv.NeedRoot(t, "makes a network namespace")
	// The sleeping process stands in for a task. In its new namespace, the loopback device starts
	// down.
	sleeper := exec.Command("sleep", "100")
	sleeper.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = sleeper.Process.Kill()
		_ = sleeper.Wait() // it was killed
	}()
	pid := uint32(sleeper.Process.Pid)
	if out, err := exec.Command("nsenter", "-t", strconv.Itoa(int(pid)), "-n", "ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var l net.Listener
	network := fmt.Sprintf("/proc/%d/ns/net", pid)
	err := setns.Network(network, func() (err error) {
		l, err = net.Listen("tcp", "127.0.0.1:0")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := &v1.CheckInfo{Type: v1.CheckInfo_TCP.Enum(), Tcp: &v1.CheckInfo_Tcp{Port: portOf(t, l.Addr().String())}}
	if got := RunCheck(t.Context(), Target{Network: network}, c); !got.OK {
		t.Errorf("from the task's namespace: got %+v, want OK", got)
	}
	if got := RunCheck(t.Context(), Target{}, c); got.OK {
		t.Errorf("from the test's namespace: got %+v, want a failure", got)
	}
	if got := RunCheck(t.Context(), Target{Network: "/proc/0/ns/net"}, c); got.OK {
		t.Errorf("with a nonexistent PID: got %+v, want a failure", got)
	}

	// Go connects to a name with addresses of both families from other threads, which are in the
	// agent's namespace. The task can redirect its check to such a name.
	resolveDualStack(t)
	outside := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("a check has left the task's network")
	}))
	defer outside.Close()
	inside := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if to := r.URL.Query().Get("to"); to != "" {
			http.Redirect(w, r, "http://"+to, http.StatusFound)
		}
	})}}
	inside.Start()
	defer inside.Close()
	outsidePort := *portOf(t, outside.Listener.Addr().String())
	for to, want := range map[string]bool{
		fmt.Sprintf("both.test:%d", outsidePort):          false,
		fmt.Sprintf("localhost:%d", outsidePort):          false,
		fmt.Sprintf("localhost:%d", c.GetTcp().GetPort()): true,
	} {
		web := &v1.CheckInfo{Type: v1.CheckInfo_HTTP.Enum(), Http: &v1.CheckInfo_Http{Port: c.GetTcp().Port, Path: proto.String("/?to=" + to)}}
		if got := RunCheck(t.Context(), Target{Network: network}, web); got.OK != want {
			t.Errorf("redirected to %s: got %+v, want OK = %v", to, got, want)
		}
	}
}

// resolveDualStack makes all names resolve to 127.0.0.1 and ::1 until the test ends.
func resolveDualStack(t *testing.T) {
	old := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = old })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			buf := make([]byte, 1024)
			n, _ := server.Read(buf)
			var m dnsmessage.Message
			if n < 2 || m.Unpack(buf[2:n]) != nil { // over a stream, a message follows its length
				return
			}
			q := m.Questions[0]
			answer := dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}}
			answer.Body = &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}
			if q.Type == dnsmessage.TypeAAAA {
				answer.Body = &dnsmessage.AAAAResource{AAAA: [16]byte{15: 1}}
			}
			m.Response = true
			m.Answers = []dnsmessage.Resource{answer}
			packed, _ := m.Pack()
			_, _ = server.Write(append([]byte{0, byte(len(packed))}, packed...))
		}()
		return client, nil
	}}
}

// TestClusterRange checks that a check in the agent's namespace does not connect to the cluster network.
func TestClusterRange(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	c := &v1.CheckInfo{Type: v1.CheckInfo_HTTP.Enum(), Http: &v1.CheckInfo_Http{Port: portOf(t, server.Listener.Addr().String())}}
	for addresses, want := range map[string]bool{"127.0.0.0/8": false, "10.0.0.0/8": true} {
		if got := RunCheck(t.Context(), Target{ClusterRange: netip.MustParsePrefix(addresses)}, c); got.OK != want {
			t.Errorf("with the range %s: got %+v, want OK = %t", addresses, got, want)
		}
	}
}

// TestLongHeader checks that a task can't make the agent keep a long header, or quote one.
func TestLongHeader(t *testing.T) {
	for _, header := range []string{strings.Repeat("a:\r\n", maxHeaderBytes), strings.Repeat("x", maxHeaderBytes/2) + "\r\n"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_, _ = conn.Write([]byte("HTTP/1.1 200 OK\r\n" + header + "\r\n"))
				_ = conn.Close()
			}
		}))
		o := checkHTTP(t.Context(), Target{}, v1.NetworkInfo_IPv4, "", *portOf(t, server.Listener.Addr().String()), "/")
		t.Cleanup(server.Close)
		if o.OK || len(o.Output) > maxErrorBytes || o.Why != "its HTTP request got no valid answer" {
			t.Errorf("%.10q: the check passes: %v, and has %d bytes of output and the reason %q", header, o.OK, len(o.Output), o.Why)
		}
	}
}
