package main

import (
	"net"
	"testing"
)

// TestLocalHost checks that every agent of `mezzo local` is reachable by its host name, that agents
// on loopback get distinct names, and that --hostname overrides the choice.
func TestLocalHost(t *testing.T) {
	// Three agents on loopback. The last two arguments of localHost are the agent's index and the
	// number of agents.
	names := make(map[string]bool)
	for i := range 3 {
		ip, name := localHost(t.Context(), "127.0.0.1", "", i, 3)
		names[name] = true
		l, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		_, port, _ := net.SplitHostPort(l.Addr().String())
		c, err := net.Dial("tcp", net.JoinHostPort(name, port))
		if err != nil {
			t.Errorf("agent %d, which listens on %s: %v", i, ip, err)
			continue
		}
		c.Close()
	}
	if len(names) != 3 {
		t.Errorf("3 agents have the names %v, want 3 distinct ones", names)
	}
	// A single agent keeps the address of --ip, and gets a name that resolves.
	for _, listen := range []string{"", "0.0.0.0", "::1", "127.0.0.1"} {
		ip, name := localHost(t.Context(), listen, "", 0, 1)
		if _, err := net.LookupHost(name); err != nil || ip != listen {
			t.Errorf("on %q: listens on %q, name %q: %v", listen, ip, name, err)
		}
	}
	// With --hostname, even the second of two agents keeps that address.
	if ip, name := localHost(t.Context(), "127.0.0.1", "chosen", 1, 2); ip != "127.0.0.1" || name != "chosen" {
		t.Errorf("with --hostname: got %s, %s; want 127.0.0.1, chosen", ip, name)
	}
}
