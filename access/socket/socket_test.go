package socket_test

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

// Listen and Clients trust root, the user of this process, and optionally one more user ID, the
// owner. noOwner stands for no such user.
const noOwner = -1

// TestSocket checks that Find locates a local server's unix socket, that the server identifies the
// calling user, that a second server can't take over the socket, and that closing it removes the
// file.
func TestSocket(t *testing.T) {
	testenv.NeedRoot(t, "the sockets of servers are in a directory of root")
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	l, err := socket.Listen(tcp.Addr(), noOwner)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{ConnContext: channel.ConnContext, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, channel.From(r.Context()).User())
	})}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(l) }()

	// The socket is named after the TCP address. Find returns "" if no local server matches.
	_, portNumber, _ := net.SplitHostPort(tcp.Addr().String())
	path := filepath.Join(socket.Dir, tcp.Addr().String())
	for address, want := range map[string]string{
		tcp.Addr().String():       path,
		"localhost:" + portNumber: path,
		"127.0.0.1:1":             "", // another port
		"192.0.2.1:" + portNumber: "", // another machine
		"no-such-host.invalid:":   "",
		"127.0.0.1":               "", // no port
	} {
		if got := socket.Find(t.Context(), address); got != want {
			t.Errorf("the socket of %s is %q, want %q", address, got, want)
		}
	}
	if _, err := socket.Listen(tcp.Addr(), noOwner); err == nil {
		t.Error("a second server took over the socket of a running server")
	}

	// Call the server through the socket. The URL's host is ignored.
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}}
	resp, err := client.Get("http://x/")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	currentUser, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != currentUser.Username {
		t.Errorf("the server sees the user %q, %v, want %q", body, err, currentUser.Username)
	}
	client.CloseIdleConnections()
	_ = srv.Close()
	<-done
	if _, err := os.Stat(path); err == nil {
		t.Error("the socket file was not removed")
	}
}

// peerEnv returns a variable of the client of a connection, if that is the process root or below it.
func peerEnv(server net.Conn, root int, name string) string {
	peer, _ := socket.PeerOf(server.RemoteAddr().String(), server.LocalAddr().String())
	return peer.Env(root, name)
}

// TestClients checks that Clients and Peer.Env find the user and the environment of the process
// behind a local TCP connection, and that the server's own process is never trusted.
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
	currentUser, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	if got := socket.Clients(noOwner)(server); got != "" {
		t.Errorf("the server's own process is trusted as %q", got)
	}
	// Pass the client's socket to a child process, and close it in this one. The child writes a
	// newline to the socket and then blocks reading from it.
	file, err := client.(*net.TCPConn).File()
	if err != nil {
		t.Fatal(err)
	}
	child := exec.CommandContext(t.Context(), "sh", "-c", "echo; read line")
	child.Stdin, child.Stdout = file, file
	if err := errors.Join(child.Start(), file.Close(), client.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := server.Read(make([]byte, 1)); err != nil { // wait until the child is running
		t.Fatal(err)
	}
	if got := socket.Clients(noOwner)(server); got != currentUser.Username {
		t.Errorf("the client is %q, want %q", got, currentUser.Username)
	}
	if got := peerEnv(server, child.Process.Pid, "PATH"); got != os.Getenv("PATH") {
		t.Errorf("the client's PATH is %q", got)
	}
	if got := peerEnv(server, child.Process.Pid, "PAT"); got != "" { // a prefix of a name must not match
		t.Errorf("unset variable PAT = %q, want empty", got)
	}
	_ = child.Process.Kill()
	_ = child.Wait()
	if got := socket.Clients(noOwner)(server); got != "" {
		t.Errorf("a client that has closed its connection is trusted as %q", got)
	}
}

// TestPeerEnvOfAnotherUser checks that Peer.Env does not read the environment of a process to which
// another user has passed its socket.
func TestPeerEnvOfAnotherUser(t *testing.T) {
	testenv.NeedRoot(t, "it gives a socket to another user")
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
	file, err := client.(*net.TCPConn).File()
	if err != nil {
		t.Fatal(err)
	}
	// Chown makes the socket look as if the user nobody had created it, while the child that holds
	// it runs as root.
	const nobody = 65534
	child := exec.CommandContext(t.Context(), "sh", "-c", "echo; read line")
	child.Stdin = file
	child.Stdout = file
	child.Env = []string{"TOKEN=secret"}
	if err := errors.Join(file.Chown(nobody, nobody), child.Start(), file.Close(), client.Close()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = child.Wait() })
	if _, err := server.Read(make([]byte, 1)); err != nil { // wait until the child is running
		t.Fatal(err)
	}
	if got := peerEnv(server, child.Process.Pid, "TOKEN"); got != "" {
		t.Errorf("the socket's owner got the token %q of another user", got)
	}
}
