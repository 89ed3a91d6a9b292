package agent

import (
	"net"
	"net/netip"
	"strconv"
)

// address returns the address that the agent advertises to masters and clients. The configured IP
// and port take precedence over the listener's. If no IP is configured and the listener is bound to
// all interfaces, the IP is firstIP().
func (c *Config) address(listener net.Addr) (ip string, port int) {
	bound, _ := listener.(*net.TCPAddr)
	switch {
	case c.AdvertiseIP != "":
		ip = c.AdvertiseIP
	case bound.IP != nil && !bound.IP.IsUnspecified():
		ip = bound.IP.String()
	default:
		ip = firstIP()
	}
	port = c.AdvertisePort
	if port == 0 {
		port = bound.Port
	}
	return ip, port
}

// firstIP returns the machine's first global unicast IPv4 address, or 127.0.0.1 if there is none.
func firstIP() string {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return "127.0.0.1"
	}
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		if ip := p.Addr(); err == nil && ip.Is4() && ip.IsGlobalUnicast() {
			return ip.String()
		}
	}
	return "127.0.0.1"
}

func hostPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }
