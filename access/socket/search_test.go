package socket

import (
	"net"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/time/rate"
)

// startHolder starts a process that has these files open, as the child of the process that it returns.
func startHolder(t *testing.T, files ...*os.File) int {
	t.Helper()
	cmd := exec.Command("sh", "-c", "(echo; read line); true")
	cmd.ExtraFiles = files
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close(); _ = cmd.Wait() })
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return cmd.Process.Pid
}

// ownConnection returns the server's end of a connection whose client is this process.
func ownConnection(t *testing.T) net.Conn {
	t.Helper()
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
	t.Cleanup(func() { client.Close(); server.Close() })
	return server
}

// TestSearchIsBounded checks that the work of a failing search depends neither on other processes, nor on
// what the searched ones have open.
func TestSearchIsBounded(t *testing.T) {
	many := make([]*os.File, 400)
	for i := range many {
		many[i] = os.Stdin
	}
	small, large := startHolder(t), startHolder(t, many...)
	const budget, noSuchSocket = 100, 1
	for root, want := range map[int]struct{ least, most int }{small: {8, 40}, large: {budget, budget + 1}} {
		s := newSearch(noSuchSocket, budget)
		if _, ok := s.below(root); ok || budget-s.steps < want.least || budget-s.steps > want.most {
			t.Errorf("found = %v after %d steps, want a failure after %v", ok, budget-s.steps, want)
		}
	}
}

// TestFailedSearchesAreLimited checks that Clients stops searching once failures have used up its allowance.
func TestFailedSearchesAreLimited(t *testing.T) {
	c := &clients{trusted: []int{os.Geteuid()}, failures: rate.NewLimiter(1e-9, 3)}
	conn := ownConnection(t)
	for range 10 {
		if user := c.userOf(conn); user != "" {
			t.Fatalf("this process is trusted as %s", user)
		}
	}
	if c.searches != 1 {
		t.Errorf("10 refused connections caused %d searches, want 1", c.searches)
	}
}
