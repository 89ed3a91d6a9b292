package main

import (
	"context"
	"net"
	"net/netip"
	"os"
	"time"
)

// lookupTimeout bounds the search for the machine's own name.
const lookupTimeout = 2 * time.Second

// localHost returns where agent i of several listens, and the host name that it advertises.
//
// Frameworks tell agents apart by host name, and Spark's executors listen at it: the names must differ and
// must resolve on this machine. If several agents listen on loopback, each gets a separate address, which
// is also its name: 127.0.0.1, 127.0.0.2, …. On any other address the agents share one name and differ in
// their ports.
func localHost(ctx context.Context, listen, chosen string, i, agents int) (ip, hostname string) {
	if chosen != "" {
		return listen, chosen
	}
	if a, err := netip.ParseAddr(listen); err == nil && a.Is4() && a.IsLoopback() && agents > 1 {
		for range i {
			a = a.Next()
		}
		return a.String(), a.String()
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if name, err := os.Hostname(); err == nil {
		if _, err := net.DefaultResolver.LookupHost(ctx, name); err == nil {
			return listen, name
		}
	}
	if a, err := netip.ParseAddr(listen); err != nil || a.IsUnspecified() {
		return listen, "localhost"
	}
	return listen, listen
}
