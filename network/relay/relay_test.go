package relay

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"mezzo/internal/liveness"
	"mezzo/internal/testenv"
)

func TestOnePrincipalLeavesRoomForOthers(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	backend := server.Listener.Addr().(*net.TCPAddr).AddrPort()
	limit, carrier := NewLimit(8), NewCarrier(slog.New(slog.NewTextHandler(t.Output(), nil))) // it has a process only for root
	defer carrier.Close()
	// open returns a working connection through a new port, or nil.
	open := func(principal string) net.Conn {
		r, err := Listen(backend.Addr(), 0, false, limit, carrier, Target{Principal: principal, Backends: []netip.AddrPort{backend}})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		c, err := liveness.Dial(t.Context(), "tcp", r.socket.(net.Listener).Addr().String())
		if err != nil {
			return nil
		}
		t.Cleanup(func() { _ = c.Close() })
		_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n") // if it fails, so does the read
		if _, err := c.Read(make([]byte, 1)); err != nil {
			return nil
		}
		return c
	}
	var held []net.Conn
	for c := open("bob"); c != nil && len(held) < 20; c = open("bob") {
		held = append(held, c)
	}
	if len(held) != 4 || open("ann") == nil {
		t.Fatalf("bob has %d connections; want 4, and room for ann", len(held))
	}
	for _, c := range held {
		_ = c.Close()
	}
	testenv.Until(t, "bob has room again", func() bool { return open("bob") != nil })
}
