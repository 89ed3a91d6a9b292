package setup

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/internal/flags"
	"mezzo/internal/liveness"
)

// Advertised returns the "host:port" under which other machines reach a master whose flags name its IP address.
func Advertised(set *flags.Set) string {
	v := set.Values()
	port := v["advertise_port"]
	if port == "0" {
		port = v["port"]
	}
	return net.JoinHostPort(cmp.Or(configuredIP(set), v["hostname"]), port)
}

// configuredIP returns the IP address that a daemon's flags make it advertise, or "" if it detects one.
func configuredIP(set *flags.Set) string {
	v := set.Values()
	if ip := cmp.Or(v["advertise_ip"], v["ip"]); !net.ParseIP(ip).IsUnspecified() {
		return ip
	}
	return ""
}

// planAddress adds advertise_ip to a daemon's drop-in if it needs one. Left alone, a daemon advertises the machine's
// first address, which may be that of a NAT card or a bridge. A master always gets one, so that it stays the same. An
// agent on a machine with one address gets none, so that it follows DHCP.
func (r *run) planAddress(ctx context.Context, d *daemon) error {
	current := configuredIP(d.flags)
	if d == r.master && d.machine != nil {
		if seat, err := netip.ParseAddrPort(d.seat()); err == nil { // and not a host name
			current = cmp.Or(current, seat.Addr().String())
		}
		if r.Address != "" && current != "" && r.Address != current {
			return fmt.Errorf("other machines know this master as %s: leave --address out. If the machine has moved, "+
				"set advertise_ip in %s and restart the master: %w", current, d.dropIn, errs.Conflict)
		}
	}
	if d == r.agent && r.Address == "" && (d.stored != nil || current != "" || len(globalIPs()) == 1 && !slices.Contains(r.wanted, r.master)) {
		return nil
	}
	ip := cmp.Or(r.Address, current, configuredIP(r.master.flags), configuredIP(r.agent.flags))
	if ip == "" {
		ip = detectIP(ctx, r.masters)
	}
	if ip == "" {
		return fmt.Errorf("this machine has no address that others can reach: name one with --address: %w", errs.Invalid)
	}
	if ip != configuredIP(d.flags) {
		d.values["advertise_ip"] = ip
	}
	return nil
}

// seat returns the "host:port" that the cluster has recorded for a master. It is "" for an agent, and for a master that has never run.
func (d *daemon) seat() (addr string) {
	if d.kind != authority.Master || d.machine == nil {
		return ""
	}
	a, _, err := d.machine.Authority()
	if err != nil {
		return ""
	}
	for _, s := range a.Seats() {
		if s.ID == d.machine.Identity().Machine.ID {
			addr = s.Address
		}
	}
	return addr
}

// anywhere is an address for which only the default route exists (RFC 5737).
const anywhere = "192.0.2.1:9"

// detectIP returns the address from which this machine reaches the masters, or else that of its default
// route, or else its first one. It returns "" if the machine has none.
func detectIP(ctx context.Context, masters []string) string {
	for _, addr := range slices.Concat(masters, []string{anywhere}) {
		c, err := liveness.Dial(ctx, "udp", addr) // selects a route, and sends nothing
		if err != nil {
			continue
		}
		local, ok := c.LocalAddr().(*net.UDPAddr)
		_ = c.Close()
		if ok && local.IP.IsGlobalUnicast() {
			return local.IP.String()
		}
	}
	return append(globalIPs(), "")[0]
}

// globalIPs returns the machine's global unicast IPv4 addresses.
func globalIPs() (ips []string) {
	addrs, _ := net.InterfaceAddrs() // empty after an error
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && n.IP.IsGlobalUnicast() {
			ips = append(ips, n.IP.String())
		}
	}
	return ips
}
