package agent

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"mezzo/agent/core"
	"mezzo/internal/liveness"
)

// AdvertisedIP returns the IP address that the agent advertises to masters and clients. Unless one is
// configured, that is the machine's first address at the time of the call.
func (c *Config) AdvertisedIP() string { return c.advertisedIP(net.ParseIP(c.IP)) }

func (c *Config) advertisedIP(bound net.IP) string {
	if c.AdvertiseIP != "" {
		return c.AdvertiseIP
	}
	if bound != nil && !bound.IsUnspecified() {
		return bound.String()
	}
	return firstIP()
}

// address returns the address that the agent advertises. A configured port takes precedence over the
// listener's.
func (c *Config) address(listener net.Addr) (ip string, port int) {
	bound, _ := listener.(*net.TCPAddr)
	return c.advertisedIP(bound.IP), cmp.Or(c.AdvertisePort, bound.Port)
}

// followAddress advertises another IP address if the machine has lost the one that the agent detected.
func (l *loop) followAddress() {
	old, port, _ := net.SplitHostPort(l.address)
	if ip := l.cfg.AdvertisedIP(); ip != old && !slices.Contains(globalIPs(), old) {
		l.log.Info("the machine has a new IP address", "old", old, "new", ip)
		l.address = net.JoinHostPort(ip, port)
		l.step(core.AddressChanged{Address: l.address, IP: ip})
	}
}

// listenForExecutors returns the address at which custom executors reach the agent. It also returns a
// listener for that address, unless the agent's own listener, which is bound to main, covers it.
//
// An executor reads the address from its environment, which can't be changed. So the address is on
// loopback, and it stays inUse, the one that running executors have, if that is not empty.
func listenForExecutors(ctx context.Context, main *net.TCPAddr, inUse string) (endpoint string, l net.Listener, err error) {
	usual := hostPort("127.0.0.1", main.Port)
	if main.IP.IsLoopback() {
		usual = main.String()
	}
	for _, endpoint := range []string{cmp.Or(inUse, usual), usual, "127.0.0.1:0"} {
		if endpoint == usual && (main.IP.IsLoopback() || main.IP.IsUnspecified()) {
			return endpoint, nil, nil
		}
		if l, err = liveness.Listen(ctx, endpoint); err == nil {
			return l.Addr().String(), l, nil
		}
	}
	return "", nil, err
}

// firstIP returns the machine's first global unicast IPv4 address, or 127.0.0.1 if there is none.
func firstIP() string { return append(globalIPs(), "127.0.0.1")[0] }

// globalIPs returns the machine's global unicast IPv4 addresses.
func globalIPs() (ips []string) {
	addrs, _ := net.InterfaceAddrs() // empty after an error
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		if ip := p.Addr(); err == nil && ip.Is4() && ip.IsGlobalUnicast() {
			ips = append(ips, ip.String())
		}
	}
	return ips
}

func hostPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }
