package doctor

import (
	"net/netip"
	"slices"
)

// address applies the rules about the address of a daemon on the doctor's own machine. c is nil if no cluster was examined.
func (j *judge) address(m Machine, c *Cluster) {
	a := m.Address
	if a == nil {
		return
	}
	if a.Missing {
		severity := Warning // it may be that of a NAT, or the agent has followed its card to another
		if a.Bound {
			severity = Failure
		}
		j.missing = append(j.missing, a.IP)
		j.add(severity, "address.missing", m.Hostname, string(m.Role), "the %s's settings name the address %s, which this machine does not have",
			m.Role, a.IP)
	}
	if c == nil && m.Role == Agent {
		j.family(m.Hostname, a.IP)
	}
}

// addresses applies the rules about the addresses that agents advertise.
func (j *judge) addresses(c *Cluster) {
	for _, d := range c.Daemons {
		if a, err := netip.ParseAddrPort(d.Addr); err == nil && d.Role == Agent {
			j.family(d.Name, a.Addr())
		}
	}
}

func (j *judge) family(name string, ip netip.Addr) {
	if ip.Is6() && !ip.IsLoopback() {
		j.add(Warning, "address.ipv6", name, "", "the agent has only the IPv6 address %s", ip)
	}
}

// isMissing reports whether "host:port" has an address that the doctor's own machine should have, but lacks.
func (j *judge) isMissing(addr string) bool {
	a, err := netip.ParseAddrPort(addr)
	return err == nil && slices.Contains(j.missing, a.Addr())
}

// lacksAddress reports whether a daemon does not answer because its machine lacks its address.
func (j *judge) lacksAddress(d Daemon) bool {
	return d.Error != "" && (d.NoAddress || j.isMissing(d.Addr))
}
