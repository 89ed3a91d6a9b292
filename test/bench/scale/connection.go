package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"

	"google.golang.org/protobuf/proto"

	wire "mezzo/api/mesos/v1/scheduler"
)

// connection is a minimal HTTP/1.1 client that sends a framework's calls to the master one at a
// time. net/http's client would pass each call through two more goroutines, and take CPU time away
// from the master being measured.
type connection struct {
	addr      string
	tlsConfig *tls.Config   // nil: plain HTTP
	head      string        // request line and headers, without Content-Length
	conn      net.Conn      // nil before the first call, and after an error
	responses *bufio.Reader // reads from conn
	request   []byte        // buffer that is reused for each request
}

// newConnection returns a connection for the calls of one subscribed framework. It dials the master
// on first use.
func newConnection(m *master, streamID string) *connection {
	tlsConfig, login := m.closed.Client() // both nil if the master runs with --insecure
	head := "POST /api/v1/scheduler HTTP/1.1\r\nHost: " + m.addr + "\r\nMesos-Stream-Id: " + streamID + "\r\n" +
		"Content-Type: application/x-protobuf\r\nAccept: application/x-protobuf\r\n"
	if login != nil {
		head += "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(login.GetPrincipal()+":"+login.GetSecret())) + "\r\n"
	}
	return &connection{addr: m.addr, tlsConfig: tlsConfig, head: head}
}

// dial opens a connection, with TLS unless tlsConfig is nil.
func dial(ctx context.Context, addr string, tlsConfig *tls.Config) (net.Conn, error) {
	if tlsConfig != nil {
		return (&tls.Dialer{Config: tlsConfig}).DialContext(ctx, "tcp", addr)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
}

// post sends a call and returns the HTTP status. After an error, the next post reconnects.
func (c *connection) post(call *wire.Call) (status int, err error) {
	defer func() {
		if err != nil && c.conn != nil {
			_ = c.conn.Close()
			c.conn = nil
		}
	}()
	if c.conn == nil {
		if c.conn, err = dial(context.Background(), c.addr, c.tlsConfig); err != nil {
			return 0, err
		}
		c.responses = bufio.NewReader(c.conn)
	}
	c.request = fmt.Appendf(c.request[:0], "%sContent-Length: %d\r\n\r\n", c.head, proto.Size(call))
	if c.request, err = (proto.MarshalOptions{}).MarshalAppend(c.request, call); err != nil {
		return 0, err
	}
	if _, err = c.conn.Write(c.request); err != nil {
		return 0, err
	}
	resp, err := http.ReadResponse(c.responses, nil)
	if err != nil {
		return 0, err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, err
}
