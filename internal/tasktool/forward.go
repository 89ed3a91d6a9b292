package tasktool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"mezzo/internal/liveness"
)

// MaxConnections is the number of connections that one program forwards at the same time. Further ones wait.
const MaxConnections = 100

// ForwardedPorts is an environment variable with the only ports that the program forwards, separated by commas. Without it, the
// program forwards all. The audit trail shows its value.
const ForwardedPorts = "MEZZO_FORWARDED_PORTS"

// Sizes of buffers. Those of the program count against the task's memory limit.
const (
	copyBytes      = 16 << 10
	toTaskWindow   = 128 << 10 // data of one connection that the task has not read
	toTaskTotal    = 3 << 20   // the same for all connections together
	fromTaskWindow = 1 << 20   // data of one connection that the client has not read
)

func unencryptedHTTP2() *http.Protocols {
	p := &http.Protocols{}
	p.SetUnencryptedHTTP2(true)
	return p
}

// join returns a connection that reads from r and writes to w. ended is closed when it fails or is closed.
func join(r io.Reader, w io.Writer) (conn net.Conn, ended <-chan struct{}) {
	near, far := net.Pipe()
	done := make(chan struct{})
	end := sync.OnceFunc(func() {
		far.Close()
		close(done)
	})
	relay := func(to io.Writer, from io.Reader) {
		_, _ = io.Copy(to, from) // the user of conn sees that it has ended
		end()
	}
	go relay(far, r)
	go relay(w, far)
	return near, done
}

// onceListener is a net.Listener with one connection.
type onceListener struct {
	conn  net.Conn // nil after the first Accept
	ended <-chan struct{}
}

func (l *onceListener) Accept() (net.Conn, error) {
	if conn := l.conn; conn != nil {
		l.conn = nil
		return conn, nil
	}
	<-l.ended
	return nil, net.ErrClosed
}

func (*onceListener) Close() error   { return nil }
func (*onceListener) Addr() net.Addr { return &net.UnixAddr{} }

// serveForwarding forwards connections until the input ends.
func serveForwarding(in io.Reader, out io.Writer) {
	conn, ended := join(in, out)
	server := &http.Server{
		Handler: http.HandlerFunc(forwardToPort), Protocols: unencryptedHTTP2(), ErrorLog: log.New(io.Discard, "", 0),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: MaxConnections, MaxReadFrameSize: copyBytes,
			MaxReceiveBufferPerStream: toTaskWindow, MaxReceiveBufferPerConnection: toTaskTotal,
		},
	}
	_ = server.Serve(&onceListener{conn, ended}) // it ends with the connection
}

// forwardToPort serves POST /PORT. The bodies of the request and of the response are the two directions of a connection.
func forwardToPort(w http.ResponseWriter, r *http.Request) {
	port := strings.TrimPrefix(r.URL.Path, "/")
	if only := os.Getenv(ForwardedPorts); only != "" && !slices.Contains(strings.Split(only, ","), port) {
		http.Error(w, "this session forwards only the ports "+only, http.StatusForbidden)
		return
	}
	conn, err := DialOwnPort(r.Context(), liveness.Dial, port)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer conn.Close()
	resetOnClose(conn, true)
	defer context.AfterFunc(r.Context(), func() { conn.Close() })()
	go func() {
		// An error does not end the handler: the task's answer may still come after it has stopped reading.
		if _, err := io.CopyBuffer(struct{ io.Writer }{conn}, r.Body, make([]byte, copyBytes)); err == nil {
			resetOnClose(conn, false)
			_ = conn.CloseWrite()
		}
	}()
	control := http.NewResponseController(w)
	w.Header().Set("Content-Type", "application/octet-stream")
	buf := make([]byte, copyBytes)
	for control.Flush() == nil {
		n, err := conn.Read(buf)
		_, _ = w.Write(buf[:n]) // Flush reports a failure
		if errors.Is(err, io.EOF) {
			resetOnClose(conn, false)
			return
		}
		if err != nil {
			panic(http.ErrAbortHandler) // resets the stream, so that the client does not take the data for complete
		}
	}
}

// resetOnClose chooses whether the peer gets an error when conn is closed, also by the end of this process. With the usual
// end of the stream, it would take half an upload or download for a whole one.
func resetOnClose(conn *net.TCPConn, reset bool) {
	seconds := -1
	if reset {
		seconds = 0
	}
	_ = conn.SetLinger(seconds) // it fails only if conn is closed
}

// DialOwnPort connects to a port in this network namespace. Some servers listen only on IPv6, or only on the task's own address.
func DialOwnPort(ctx context.Context, dial liveness.DialFunc, port string) (*net.TCPConn, error) {
	hosts := []string{"127.0.0.1", "::1"}
	addrs, _ := net.InterfaceAddrs() // loopback is enough for most
	for _, a := range addrs {
		if ip, ok := a.(*net.IPNet); ok && ip.IP.IsGlobalUnicast() {
			hosts = append(hosts, ip.IP.String())
		}
	}
	for i, host := range hosts {
		conn, err := dial(ctx, "tcp", net.JoinHostPort(host, port))
		if err == nil {
			return conn.(*net.TCPConn), nil
		}
		if i == 0 && !errors.Is(err, syscall.ECONNREFUSED) {
			return nil, err
		}
	}
	return nil, fmt.Errorf("nothing in the task listens on port %s", port)
}

// Forwarder is the client of the program's ForwardVerb. It is safe for concurrent use.
type Forwarder struct{ conn *http.ClientConn }

// NewForwarder returns a Forwarder for the program's stdout and stdin. It ends when one of them fails. The caller must Close it.
func NewForwarder(ctx context.Context, stdout io.Reader, stdin io.Writer) (*Forwarder, error) {
	conn, _ := join(stdout, stdin)
	transport := liveness.Transport(nil)
	transport.Protocols = unencryptedHTTP2()
	transport.DisableCompression = true
	transport.MaxResponseHeaderBytes = 4 << 10
	// It sends no pings, because the session's own stream checks that the agent is alive.
	transport.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: fromTaskWindow, StrictMaxConcurrentRequests: true}
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return conn, nil }
	c, err := transport.NewClientConn(ctx, "http", "task:80")
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &Forwarder{c}, nil
}

// Close ends all connections.
func (f *Forwarder) Close() { _ = f.conn.Close() }

// lingerTimeout is how long a client may go on sending after the task has closed the connection. Closing a socket with
// unread input would discard the task's last output.
const lingerTimeout = 5 * time.Second

// Forward connects client to a TCP port of the task, until the task closes the connection. It closes client, and resets it
// if the connection breaks.
func (f *Forwarder) Forward(ctx context.Context, client *net.TCPConn, port uint16) error {
	defer client.Close()
	resetOnClose(client, true)
	body, input := io.Pipe()
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		_, err := io.Copy(input, client)
		input.CloseWithError(err)
		_, _ = io.Copy(io.Discard, client)
	}()
	err := f.exchange(ctx, client, body, port)
	body.Close()
	if err != nil {
		return err
	}
	resetOnClose(client, false)
	_ = client.CloseWrite() // the client may be gone
	_ = client.SetReadDeadline(time.Now().Add(lingerTimeout))
	<-drained
	return nil
}

func (f *Forwarder) exchange(ctx context.Context, to io.Writer, from io.ReadCloser, port uint16) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://task/"+strconv.Itoa(int(port)), from)
	if err != nil {
		return err
	}
	resp, err := f.conn.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 300))
		return errors.New(strings.TrimSpace(string(text)))
	}
	_, err = io.Copy(to, resp.Body)
	return err
}
