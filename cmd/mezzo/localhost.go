package main

import (
	"context"
	"net/netip"
	"os"
	"time"

	"mezzo/internal/liveness"
)

// lookupTimeout limits the DNS lookup of this machine's host name.
const lookupTimeout = 2 * time.Second

// localHost returns the IP address on which agent i of `mezzo local` listens, and the host name that
// it advertises. agents is the total number of agents. If hostnameFlag is set, all agents use that name.
//
// Frameworks identify agents by host name, and Spark's executors bind to that name, so the names
// should be distinct and must resolve on this machine. If several agents listen on IPv4 loopback,
// each gets its own address, which is also its name: 127.0.0.1, 127.0.0.2, …. On any other address,
// the agents share one name and differ only in their ports.
func localHost(ctx context.Context, listenIP, hostnameFlag string, i, agents int) (ip, hostname string) {
	if hostnameFlag != "" {
		return listenIP, hostnameFlag
	}
	if a, err := netip.ParseAddr(listenIP); err == nil && a.Is4() && a.IsLoopback() && agents > 1 {
		for range i {
			a = a.Next()
		}
		return a.String(), a.String()
	}
	// Use this machine's host name if it resolves. Fall back to the listen address, or to localhost.
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if name, err := os.Hostname(); err == nil {
		if _, err := liveness.LookupHost(ctx, name); err == nil {
			return listenIP, name
		}
	}
	if a, err := netip.ParseAddr(listenIP); err != nil || a.IsUnspecified() {
		return listenIP, "localhost"
	}
	return listenIP, listenIP
}
