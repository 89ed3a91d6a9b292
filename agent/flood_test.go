package agent

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"mezzo/internal/deadline"
	"mezzo/internal/testenv"
)

// TestFloodOfConnections checks that the agent closes the oldest connection of a client that has too many, or whose
// unfinished headers are too large. The flood must not end a request in progress.
func TestFloodOfConnections(t *testing.T) {
	testenv.Costly(t)
	const (
		health = "GET /health HTTP/1.1\r\nHost: x\r\n"
		noBody = health + "Content-Length: 9\r\n\r\n"
		call   = `{"type":"GET_HEALTH"}`
	)
	for _, tc := range []struct {
		name, sent string
		count      int
	}{
		{"silent", "", 2100},
		{"without the body", noBody, 2100},
		// One line is cheap to parse. With many, a busy machine closes each connection by its timeout before the next is read.
		{"large headers", health + "a: " + strings.Repeat("b", 120_000), 80},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a := startAgent(t, "127.0.0.1:1", nil)
			send := func(text string) net.Conn {
				c, err := net.Dial("tcp", a.listener.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = c.Close() })
				_, _ = io.WriteString(c, text) // the agent may have closed it
				return c
			}
			wantStatus := func(r *bufio.Reader, want int) {
				t.Helper()
				if resp, err := http.ReadResponse(r, nil); err != nil || resp.StatusCode != want {
					t.Fatalf("got %v, %v; want the status %d", resp, err, want)
				}
			}
			busy := send("POST /api/v1 HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nExpect: 100-continue\r\nContent-Length: 21\r\n\r\n")
			answers := bufio.NewReader(busy)
			wantStatus(answers, http.StatusContinue)
			oldest := send(noBody) // its timeout on the agent ends later than the timeout for the body of busy
			for range tc.count {
				send(tc.sent)
			}
			_ = oldest.SetReadDeadline(time.Now().Add(time.Minute))
			if n, err := io.Copy(io.Discard, oldest); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the agent has kept the oldest connection: it sent %d bytes, %v", n, err)
			}
			_, _ = io.WriteString(busy, call)
			wantStatus(answers, http.StatusOK)
			wantStatus(bufio.NewReader(send(health+"\r\n")), http.StatusOK)
		})
	}
}

// TestManyHeaders checks that no request in progress keeps a header that takes much more memory than its text.
func TestManyHeaders(t *testing.T) {
	a := startAgent(t, "127.0.0.1:1", nil)
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+a.listener.Addr().String()+"/health", nil)
	r.Header["A"], r.Close = make([]string, 300), true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusBadRequest {
		t.Errorf("got %s", resp.Status)
	}
}

// TestFloodInsideOneNetwork checks that an executor's flood closes its own connections, but neither one with an admitted
// request nor those in another network, although all have the same address.
func TestFloodInsideOneNetwork(t *testing.T) {
	testenv.Costly(t)
	l := newInsideListener(deadline.NewIdle(4))
	defer func() { _ = l.Close() }()
	connect := func(network string) net.Conn {
		socket, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = socket.Close() }()
		go l.forward(socket, network)
		client, err := net.Dial("tcp", socket.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		c, _ := l.Accept() // fails only after Close
		t.Cleanup(func() { _ = errors.Join(client.Close(), c.Close()) })
		return c
	}
	isOpen := func(c net.Conn) bool { return c.SetDeadline(time.Time{}) == nil }
	other, busy, oldest := connect("modest"), connect("greedy"), connect("greedy")
	r := &http.Request{ProtoMajor: 1}
	defer deadline.Busy(r.WithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, busy.LocalAddr())))()
	for range 10 {
		connect("greedy")
	}
	if !isOpen(other) || !isOpen(busy) || isOpen(oldest) {
		t.Errorf("open: the other network's %t, the busy one %t, the oldest %t", isOpen(other), isOpen(busy), isOpen(oldest))
	}
}
