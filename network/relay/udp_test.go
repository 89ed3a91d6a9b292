package relay

import (
	"bytes"
	"net"
	"net/netip"
	"testing"

	"mezzo/internal/liveness"
	"mezzo/internal/testenv"
)

// TestIdleFlowsKeepNoBuffer opens ports with one flow each, and counts the memory that stays.
func TestIdleFlowsKeepNoBuffer(t *testing.T) {
	const ports = 200
	echo, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer echo.Close()
	go func() {
		for buffer := make([]byte, maxDatagram); ; {
			n, from, err := echo.ReadFromUDPAddrPort(buffer)
			if err != nil {
				return
			}
			_, _ = echo.WriteToUDPAddrPort(buffer[:n], from)
		}
	}()
	backend, limit := echo.LocalAddr().(*net.UDPAddr).AddrPort(), NewLimit(4*ports)
	before := testenv.LiveBytes()
	for i := range ports {
		r, err := Listen(backend.Addr(), 0, true, limit, nil, Target{Principal: "bob", Backends: []netip.AddrPort{backend}})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		client, err := liveness.Dial(t.Context(), "udp", r.socket.(*net.UDPConn).LocalAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		sent, got := bytes.Repeat([]byte{byte(i)}, 300*i), make([]byte, maxDatagram) // the first is empty
		if _, err := client.Write(sent); err != nil {
			t.Fatal(err)
		}
		if n, err := client.Read(got); err != nil || !bytes.Equal(got[:n], sent) {
			t.Fatalf("sent %d bytes, and got %d back: %v", len(sent), n, err)
		}
	}
	if each := (testenv.LiveBytes() - before) / ports; each > 16<<10 {
		t.Errorf("a port with one flow keeps %d KiB", each>>10)
	}
}
