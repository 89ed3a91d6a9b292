package agent

import (
	"net"
	"strings"
	"testing"
)

// TestAddressChangesWhileRunning checks that the master gets a new address.
func TestAddressChangesWhileRunning(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	detected := (&Config{AdvertiseIP: "127.0.0.9"}).NewAddress(nil)
	a.onLoop(func() { a.loop.advertised = detected }) // the agent ends the stream by itself
	if got := m.accept().hello().GetAddress(); !strings.HasPrefix(got, "127.0.0.9:") {
		t.Errorf("the Hello has the address %s, want the new one", got)
	}
}

// TestExecutorEndpoint checks that executors get a loopback address, whichever address the agent listens on.
func TestExecutorEndpoint(t *testing.T) {
	for ip, wantListener := range map[string]bool{"::": false, "127.0.0.1": false, "192.0.2.1": true} {
		endpoint, l, err := listenForExecutors(t.Context(), &net.TCPAddr{IP: net.ParseIP(ip)}, "")
		if err != nil || !strings.HasPrefix(endpoint, "127.0.0.1:") || (l != nil) != wantListener {
			t.Errorf("agent at %s: got %q, listener %v, error %v", ip, endpoint, l, err)
		}
		if l != nil {
			l.Close()
		}
	}
}
