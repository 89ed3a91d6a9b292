package cli_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/test/bufconn"
)

// memoryListeners has the memoryListener of each *testing.T with a fake clock.
var memoryListeners sync.Map

// memoryListener accepts connections in memory, because a fake clock stands still while a goroutine reads a socket.
type memoryListener struct{ *bufconn.Listener }

func (memoryListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 5050} }

// withFakeClock gives a test a fake clock. The test may start one cluster, and no other server.
func withFakeClock(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			memoryListeners.Store(t, memoryListener{bufconn.Listen(1 << 16)})
			test(t)
		})
	}
}

// startServer starts a server that transportFor(t) reaches.
func startServer(t *testing.T, h http.Handler) *httptest.Server {
	l, ok := memoryListeners.Load(t)
	if !ok {
		return httptest.NewServer(h)
	}
	s := &httptest.Server{Listener: l.(memoryListener), Config: &http.Server{Handler: h}}
	s.Start()
	return s
}

func transportFor(t *testing.T) *http.Transport {
	transport := &http.Transport{}
	if l, ok := memoryListeners.Load(t); ok {
		// A read deadline of bufconn can fire after the server has cleared it, which would cancel the connection's next request.
		transport.DisableKeepAlives = true
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) { return l.(memoryListener).DialContext(ctx) }
	}
	return transport
}
