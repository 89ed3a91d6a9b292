package socket_test

// Goal: commands find the socket of a server on this machine, and the server knows who calls.
// Method: a server with its socket, as the user that runs the test.

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"testing"

	"mezzo/access/channel"
	"mezzo/access/socket"
	"mezzo/internal/testenv"
)

func TestSocket(t *testing.T) {
	testenv.NeedRoot(t, "the sockets of servers are in a directory of root")
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	l, err := socket.Listen(port.Addr(), -1)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{ConnContext: channel.ConnContext, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, channel.From(r.Context()).User())
	})}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(l) }()
	_, number, _ := net.SplitHostPort(port.Addr().String())
	path := filepath.Join(socket.Dir, port.Addr().String())
	for address, want := range map[string]string{
		port.Addr().String():    path,
		"localhost:" + number:   path,
		"127.0.0.1:1":           "",
		"192.0.2.1:" + number:   "", // another machine
		"no-such-host.invalid:": "",
		"127.0.0.1":             "",
	} {
		if got := socket.Find(t.Context(), address); got != want {
			t.Errorf("the socket of %s is %q, want %q", address, got, want)
		}
	}
	if _, err := socket.Listen(port.Addr(), -1); err == nil {
		t.Error("a second server took the socket of one that runs")
	}
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}}
	resp, err := client.Get("http://x/")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	own, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != own.Username {
		t.Errorf("the server sees %q, %v", body, err)
	}
	client.CloseIdleConnections()
	_ = srv.Close()
	<-done
	if _, err := os.Stat(path); err == nil {
		t.Error("the socket is left behind")
	}
}

// TestClients: the server knows whose process connected, and how it was started.
func TestClients(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	own, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	if got := socket.Clients(-1)(server); got != "" {
		t.Errorf("the server's own process, which fetches URLs for tasks, is %q", got)
	}
	file, err := client.(*net.TCPConn).File()
	if err != nil {
		t.Fatal(err)
	}
	other := exec.CommandContext(t.Context(), "sh", "-c", "echo; read line")
	other.Stdin, other.Stdout = file, file
	if err := errors.Join(other.Start(), file.Close(), client.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := server.Read(make([]byte, 1)); err != nil { // the other process runs
		t.Fatal(err)
	}
	if got := socket.Clients(-1)(server); got != own.Username {
		t.Errorf("the client is %q, want %q", got, own.Username)
	}
	if got := socket.Variable(server, "PATH"); got != os.Getenv("PATH") {
		t.Errorf("the client's PATH is %q", got)
	}
	if got := socket.Variable(server, "PAT"); got != "" {
		t.Errorf("a variable that is not there is %q", got)
	}
	_ = other.Process.Kill()
	_ = other.Wait()
	if got := socket.Clients(-1)(server); got != "" {
		t.Errorf("a client that has closed its connection is %q", got)
	}
}
