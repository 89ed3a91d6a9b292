package deadline_test

// These tests connect a client and a server with an unbuffered pipe, and use synctest's fake clock.

import (
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/internal/deadline"
)

const timeout = 30 * time.Second

// chanListener is a net.Listener that accepts the connections sent on the channel.
type chanListener chan net.Conn

func (l chanListener) Accept() (net.Conn, error) {
	conn, open := <-l
	if !open {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (l chanListener) Close() error   { return nil }
func (l chanListener) Addr() net.Addr { return &net.UnixAddr{} }

// exchange is the outcome of reading a request and writing its answer.
type exchange struct {
	readErr, writeErr error
	took              time.Duration
}

// serve runs client against a server that responds to each request with responseBytes bytes. It
// returns the server's view of each request.
func serve(t *testing.T, responseBytes int, client func(conn net.Conn)) (seen []exchange) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &http.Server{Handler: deadline.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			start := time.Now()
			var e exchange
			_, e.readErr = io.Copy(io.Discard, r.Body)
			_, e.writeErr = w.Write(make([]byte, responseBytes))
			e.took = time.Since(start)
			seen = append(seen, e)
		}), timeout)}
		clientConn, serverConn := net.Pipe()
		listener := make(chanListener, 1)
		listener <- serverConn
		go func() { _ = s.Serve(listener) }()
		client(clientConn)
		clientConn.Close()
		synctest.Wait()
		close(listener)
		s.Close()
	})
	return seen
}

func send(conn net.Conn, s string) { _, _ = io.WriteString(conn, s) }

func isTimeout(err error) bool {
	var t net.Error
	return errors.As(err, &t) && t.Timeout()
}

// TestIncompleteRequestTimesOut checks that reading an incomplete request body fails after exactly the timeout.
func TestIncompleteRequestTimesOut(t *testing.T) {
	seen := serve(t, 0, func(conn net.Conn) {
		send(conn, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf")
		_, _ = io.Copy(io.Discard, conn)
	})
	if len(seen) != 1 || !isTimeout(seen[0].readErr) || seen[0].took != timeout {
		t.Errorf("got %+v, want one read timeout", seen)
	}
}

// TestUnreadResponseTimesOut checks that writing to a client that never reads fails after exactly the
// timeout.
func TestUnreadResponseTimesOut(t *testing.T) {
	seen := serve(t, 1<<20, func(conn net.Conn) {
		send(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		<-time.After(2 * timeout)
	})
	if len(seen) != 1 || seen[0].readErr != nil || !isTimeout(seen[0].writeErr) || seen[0].took != timeout {
		t.Errorf("got %+v, want one write timeout", seen)
	}
}

// TestSlowReader checks that a client that reads slowly but steadily gets the whole response, even
// though that takes longer than the timeout.
func TestSlowReader(t *testing.T) {
	const size = 1 << 20
	var got int
	seen := serve(t, size, func(conn net.Conn) {
		send(conn, "GET / HTTP/1.0\r\n\r\n") // with HTTP/1.0, the server closes the connection at the end
		// The server renews its deadline every 64 KiB. At this rate, such a chunk takes about 12 s,
		// well within the timeout, while the whole response takes over three minutes.
		for buf := make([]byte, 16<<10); ; <-time.After(timeout / 10) {
			n, err := conn.Read(buf)
			got += n
			if err != nil {
				return
			}
		}
	})
	if len(seen) != 1 || seen[0].writeErr != nil || got < size || seen[0].took < 2*timeout {
		t.Errorf("got %+v, %d bytes read; want one complete response that outlasts the timeout", seen, got)
	}
}

// TestNextRequest checks that the expired deadlines of one request don't affect the next request on
// the same connection.
func TestNextRequest(t *testing.T) {
	seen := serve(t, 0, func(conn net.Conn) {
		for range 3 {
			send(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			_, _ = conn.Read(make([]byte, 1000))
			<-time.After(2 * timeout)
		}
	})
	if len(seen) != 3 {
		t.Errorf("got %+v, want three requests", seen)
	}
}

// TestSlowHandler checks that the time that a handler needs does not count against the client, even if
// the response begins without a body, as that of a stream does.
func TestSlowHandler(t *testing.T) {
	for name, respond := range map[string]func(http.ResponseWriter){
		"empty response": func(http.ResponseWriter) {},
		"flushed header": func(w http.ResponseWriter) { _ = http.NewResponseController(w).Flush() },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &http.Server{Handler: deadline.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				<-time.After(2 * timeout)
				respond(w)
			}), timeout)}
			clientConn, serverConn := net.Pipe()
			listener := make(chanListener, 1)
			listener <- serverConn
			go func() { _ = s.Serve(listener) }()
			send(clientConn, "GET / HTTP/1.0\r\n\r\n")
			if got, _ := io.ReadAll(clientConn); len(got) == 0 {
				t.Errorf("%s: the server closed the connection without a response", name)
			}
			close(listener)
			s.Close()
		})
	}
}
