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

// connection sends a framework's calls to the master, one after the other. net/http's client
// would pass each of them through two more goroutines, on processors that the master needs.
type connection struct {
	addr    string
	secure  *tls.Config   // nil: plain HTTP
	head    string        // headers of each request, without the content length
	conn    net.Conn      // nil before the first call, and after an error
	answers *bufio.Reader // reads from conn
	request []byte        // buffer that is reused for each request
}

func newConnection(m *master, stream string) *connection {
	secure, login := m.closed.Client()
	head := "POST /api/v1/scheduler HTTP/1.1\r\nHost: " + m.addr + "\r\nMesos-Stream-Id: " + stream + "\r\n" +
		"Content-Type: application/x-protobuf\r\nAccept: application/x-protobuf\r\n"
	if login != nil {
		head += "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(login.GetPrincipal()+":"+login.GetSecret())) + "\r\n"
	}
	return &connection{addr: m.addr, secure: secure, head: head}
}

// dial opens a connection, with TLS unless secure is nil.
func dial(ctx context.Context, addr string, secure *tls.Config) (net.Conn, error) {
	if secure != nil {
		return (&tls.Dialer{Config: secure}).DialContext(ctx, "tcp", addr)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
}

// post sends a call and returns the status of the answer.
func (c *connection) post(call *wire.Call) (status int, err error) {
	defer func() {
		if err != nil && c.conn != nil {
			_ = c.conn.Close()
			c.conn = nil
		}
	}()
	if c.conn == nil {
		if c.conn, err = dial(context.Background(), c.addr, c.secure); err != nil {
			return 0, err
		}
		c.answers = bufio.NewReader(c.conn)
	}
	c.request = fmt.Appendf(c.request[:0], "%sContent-Length: %d\r\n\r\n", c.head, proto.Size(call))
	if c.request, err = (proto.MarshalOptions{}).MarshalAppend(c.request, call); err != nil {
		return 0, err
	}
	if _, err = c.conn.Write(c.request); err != nil {
		return 0, err
	}
	resp, err := http.ReadResponse(c.answers, nil)
	if err != nil {
		return 0, err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, err
}
