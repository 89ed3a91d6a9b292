package testenv

import (
	"net"
	"testing"
)

// TestCanBind checks that FreePort would pass over a port that a stranger uses on another address than 127.0.0.1.
func TestCanBind(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.2:"+FreePort())
	if err != nil {
		t.Skip(err) // only Linux has that address
	}
	port := l.Addr().(*net.TCPAddr).Port
	if canBind(port) {
		t.Error("a port with a listener counts as free")
	}
	if l.Close(); !canBind(port) {
		t.Error("a port without a listener counts as used")
	}
}
