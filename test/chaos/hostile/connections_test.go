package hostile

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/recordio"
)

// testConnections writes malformed and unusual HTTP directly to the TCP ports of the master and an
// agent, and checks the status line of each response. It also tries TLS and HTTP/2 on the same
// ports. It is part of TestCluster.
func testConnections(t *testing.T, c *cluster) {
	// A daemon reads the body only after it has recognized its owner, which needs one of its own host names.
	const chunked = "POST /api/v1 HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n"
	for _, addr := range []string{c.Master, c.Agents[0]} {
		for _, tc := range []struct{ name, request, wantPrefix string }{
			{"garbage", "\x01\x02\xfe\xff\r\n\r\nhello\r\n\r\n", "HTTP/1.1 400 "},
			{"no version", "GET /health\r\n\r\n", "HTTP/1.1 400 "},
			{"unsupported version", "GET /health HTTP/7.3\r\nHost: x\r\n\r\n", "HTTP/1.1 505 "},
			{"HTTP/1.0", "GET /health HTTP/1.0\r\n\r\n", "HTTP/1.0 200 "},
			{"no host", "GET /health HTTP/1.1\r\n\r\n", "HTTP/1.1 400 "},
			{"two lengths", "POST /api/v1 HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab", "HTTP/1.1 400 "},
			{"negative length", "POST /api/v1 HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n", "HTTP/1.1 400 "},
			{"length overflows", "POST /api/v1 HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999999999999\r\n\r\n", "HTTP/1.1 400 "},
			{"bad chunk", chunked + "zz\r\n", "HTTP/1.1 400 "},
			{"chunk size overflows", chunked + "fffffffffffffffff\r\n", "HTTP/1.1 400 "},
			{"header of two megabytes", "GET /health HTTP/1.1\r\nHost: x\r\nA: " + strings.Repeat("a", 2<<20) + "\r\n\r\n", "HTTP/1.1 431 "},
			{"header without a colon", "GET /health HTTP/1.1\r\nHost: x\r\nA\r\n\r\n", "HTTP/1.1 400 "},
		} {
			t.Run(tc.name, func(t *testing.T) {
				conn := dial(t, addr)
				go func() { _, _ = io.WriteString(conn, tc.request) }() // may block if the server stops reading
				line, err := bufio.NewReader(conn).ReadString('\n')
				if !strings.HasPrefix(line, tc.wantPrefix) {
					t.Errorf("status line = %q, %v; want prefix %q", line, err, tc.wantPrefix)
				}
			})
		}
		// A port serves both plain HTTP and TLS, so the handshake must succeed.
		t.Run("TLS", func(t *testing.T) {
			conn := dial(t, addr)
			if err := conn.SetDeadline(time.Now().Add(waitTimeout)); err != nil {
				t.Fatal(err)
			}
			err := tls.Client(conn, &tls.Config{InsecureSkipVerify: true}).HandshakeContext(t.Context())
			if err != nil {
				t.Errorf("handshake: %v", err)
			}
		})
	}
	t.Run("subscription in HTTP/1.0", func(t *testing.T) { testHTTP10Subscription(t, c) })
	t.Run("HTTP/2", func(t *testing.T) { testHTTP2(t, c) })
	c.checkHealthy(t)
}

// testHTTP10Subscription checks that a framework can subscribe over HTTP/1.0. That version has no
// chunked encoding, so the body consists of the bare RecordIO records.
func testHTTP10Subscription(t *testing.T, c *cluster) {
	conn := dial(t, c.Master)
	_, err := io.WriteString(conn, "POST /api/v1/scheduler HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: "+
		strconv.Itoa(len(subscribeJSON))+"\r\n\r\n"+subscribeJSON)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	record, err := recordio.NewReader(resp.Body, 1<<20).Next()
	if err != nil || !bytes.Contains(record, []byte(`"type":"SUBSCRIBED"`)) {
		t.Errorf("%s: first record = %q, %v; want SUBSCRIBED", resp.Status, record, err)
	}
}

// testHTTP2 checks that the master distinguishes ordinary HTTP/2 from gRPC, which shares its port.
// Like gRPC, the client uses unencrypted HTTP/2 with prior knowledge.
func testHTTP2(t *testing.T, c *cluster) {
	protocols := &http.Protocols{}
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: protocols}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	for _, e := range []exchange{
		{name: "health", method: "GET", path: "/health", status: 200},
		{name: "state", method: "GET", path: "/state", status: 200, wantBody: `"slaves":`},
		{name: "unknown path", method: "GET", path: "/nowhere", status: 404, wantBody: "/nowhere"},
		{
			name: "wrong type", method: "POST", path: "/api/v1/scheduler",
			headers: "Content-Type: text/plain", body: "{", status: 415, wantBody: asJSON,
		},
		{name: "subscription", method: "POST", path: "/api/v1/scheduler", headers: "Content-Type: " + asJSON, body: subscribeJSON, status: 200},
		{
			// gRPC reports errors in the grpc-status trailer, so even an unknown method gets 200.
			name: "gRPC to the scheduler API", method: "POST", path: "/api/v1/scheduler",
			headers: "Content-Type: application/grpc\nTE: trailers", body: "x", status: 200,
		},
		// AgentLink/Attach is the gRPC method through which agents connect to the master.
		{name: "GET of gRPC", method: "GET", path: "/mezzo.link.v1.AgentLink/Attach", headers: "Content-Type: application/grpc", status: 405},
		{
			name: "Content-Type that only starts like gRPC's", method: "POST", path: "/mezzo.link.v1.AgentLink/Attach",
			headers: "Content-Type: application/grpcx", status: 404,
		},
	} {
		t.Run(e.name, func(t *testing.T) { e.do(t, client, c.Master) })
	}
	if resp, err := client.Get("http://" + c.Agents[0] + "/health"); err == nil {
		_ = resp.Body.Close()
		t.Error("the agent speaks HTTP/2")
	}
	t.Run("garbage after the preface", func(t *testing.T) {
		conn := dial(t, c.Master)
		if _, err := io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+strings.Repeat("\xff", 1000)); err != nil {
			t.Fatal(err)
		}
		// The master must close the connection, which ends the copy with EOF or a reset.
		if _, err := io.Copy(io.Discard, conn); err != nil && !isReset(err) {
			t.Error(err)
		}
	})
}

func isReset(err error) bool { return strings.Contains(err.Error(), "connection reset") }

// slowClients tracks connections that never complete a request or never read a response, by name.
// Each channel receives a value when the server closes that connection.
type slowClients map[string]chan error

// startSlowClients opens stalled connections to the master and an agent. TestCluster calls it first
// and awaitDisconnected last, so that the servers' timeouts expire while other subtests run.
func startSlowClients(t *testing.T, c *cluster) slowClients {
	all := slowClients{}
	post := "POST /api/v1 HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 100000\r\n\r\n"
	for server, addr := range map[string]string{"master": c.Master, "agent": c.Agents[0]} {
		for name, request := range map[string]string{
			"nothing":                 "",
			"half a line":             "GET /hea",
			"half a header":           "GET /health HTTP/1.1\r\nHost:",
			"half a body":             post + `{"type":`,
			"no body":                 post,
			"GET with a missing body": strings.Replace(post, "POST /api/v1", "GET /health", 1),
			"no chunk":                "POST /api/v1 HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n",
		} {
			conn := dial(t, addr)
			done := make(chan error, 1)
			all[server+": "+name] = done
			go drip(conn, request, done)
		}
		conn := dial(t, addr)
		done := make(chan error, 1)
		all[server+": responses not read"] = done
		go flood(conn, "GET /metrics/snapshot HTTP/1.1\r\nHost: x\r\n\r\n", done)
	}
	return all
}

// flood repeats request without reading any response, and signals done when a write fails.
func flood(conn net.Conn, request string, done chan<- error) {
	for {
		if _, err := io.WriteString(conn, request); err != nil {
			done <- nil
			return
		}
	}
}

// drip writes the prefix of a request and then one space per second. With an empty prefix, it writes
// nothing at all. When the server closes the connection, drip sends the read error, or nil, on the
// done channel.
func drip(conn net.Conn, prefix string, done chan<- error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		_, err := io.WriteString(conn, prefix)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for err == nil && prefix != "" {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				_, err = io.WriteString(conn, " ")
			}
		}
	}()
	_, err := io.Copy(io.Discard, conn)
	done <- err
}

// awaitDisconnected waits until the servers have closed all the connections.
func (s slowClients) awaitDisconnected(t *testing.T) {
	deadline := time.After(3 * time.Minute)
	for name, done := range s {
		select {
		case err := <-done:
			if err != nil && !isReset(err) {
				t.Errorf("%s: %v", name, err)
			}
		case <-deadline:
			t.Fatalf("%s: the connection is still open", name)
		}
	}
}
