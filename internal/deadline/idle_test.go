package deadline_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"mezzo/internal/deadline"
)

// TestIdle checks that the server closes a connection when more than maxIdle connections are idle,
// for both HTTP/1 and HTTP/2.
func TestIdle(t *testing.T) {
	for _, version := range []int{1, 2} {
		const maxIdle = 3
		srv := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		srv.Config.ConnState = deadline.NewIdle(maxIdle).ConnState
		srv.Config.Protocols = &http.Protocols{}
		srv.Config.Protocols.SetHTTP1(true)
		srv.Config.Protocols.SetUnencryptedHTTP2(true)
		srv.Start()
		defer srv.Close()
		closed := make(chan struct{}, maxIdle+1)
		// Each request has its own transport, and so leaves one more idle connection behind. A
		// transport keeps reading from an idle connection, so watchedConn notices when it is closed.
		for range maxIdle + 1 {
			transport := &http.Transport{Protocols: &http.Protocols{}}
			transport.Protocols.SetHTTP1(version == 1)
			transport.Protocols.SetUnencryptedHTTP2(version == 2)
			transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
				c, err := (&net.Dialer{}).DialContext(ctx, network, addr)
				return &watchedConn{Conn: c, onClose: func() { closed <- struct{}{} }}, err
			}
			defer transport.CloseIdleConnections()
			resp, err := (&http.Client{Transport: transport}).Get(srv.URL)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.ProtoMajor != version {
				t.Fatalf("HTTP/%d: %v", resp.ProtoMajor, err)
			}
			_ = resp.Body.Close()
		}
		select {
		case <-closed:
		case <-time.After(time.Minute):
			t.Errorf("HTTP/%d: no connection was closed", version)
		}
	}
}

// watchedConn calls onClose on the first failed read, which indicates that the connection was
// closed.
type watchedConn struct {
	net.Conn
	onClose  func()
	notified bool
}

func (w *watchedConn) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if err != nil && !w.notified {
		w.notified = true
		w.onClose()
	}
	return n, err
}

// remoteConn is a connection that only has an address, and notes its end.
type remoteConn struct {
	net.Conn
	from   string
	closed bool
}

func (c *remoteConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.from))
}

func (*remoteConn) LocalAddr() net.Addr { return nil }

func (c *remoteConn) Close() error {
	c.closed = true
	return nil
}

// TestFloodOfOneClient checks that a client with many connections, from any addresses of its IPv6 network, loses only its own.
func TestFloodOfOneClient(t *testing.T) {
	idle, modest := deadline.NewIdle(10), []*remoteConn{{from: "192.0.2.1:1"}, {from: "192.0.2.1:2"}}
	for _, c := range modest {
		idle.Set(c, true)
	}
	var flood []*remoteConn
	for n := range 100 {
		flood = append(flood, &remoteConn{from: fmt.Sprintf("[2001:db8::%d]:1", n)})
		idle.Set(flood[n], true)
	}
	if modest[0].closed || modest[1].closed || !flood[91].closed || flood[92].closed {
		t.Errorf("want the modest client's connections and the last 8 of the flood to stay: %+v, %+v", *modest[0], *flood[91])
	}
}
