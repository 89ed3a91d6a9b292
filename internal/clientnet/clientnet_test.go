package clientnet_test

import (
	"testing"

	"mezzo/internal/clientnet"
)

func TestClients(t *testing.T) {
	clients := [][]string{
		{"192.0.2.1:1", "192.0.2.1:2", "[::ffff:192.0.2.1]:1"},
		{"192.0.2.2:1"},
		{"[2001:db8::1]:1", "[2001:db8::2%eth0]:1"},
		{"[2001:db8:0:1::1]:1"},
		{"127.0.0.1:1", "127.9.8.7:1", "[::1]:1"},
		{"local", ""},
	}
	seen := map[string]bool{}
	for _, addresses := range clients {
		name := clientnet.OfRemote(addresses[0])
		if seen[name] {
			t.Errorf("%s shares the name %s with another client", addresses[0], name)
		}
		seen[name] = true
		for _, a := range addresses {
			if got := clientnet.OfRemote(a); got != name {
				t.Errorf("%s: got %s, want %s", a, got, name)
			}
		}
	}
}
