package datapath

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/network/wiring"
)

// routeProtocol marks our routes: `ip route show proto 109`. /etc/iproute2/rt_protos does not assign the number.
const routeProtocol = 109

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), 32)}
}

func single(a netip.Addr) *net.IPNet { return ipNet(netip.PrefixFrom(a, 32)) }

func address(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip) // nil gives the zero address
	return a.Unmap()
}

func prefix(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(address(n.IP), bits)
}

// dump repeats a listing that a concurrent change has interrupted.
func dump[T any](list func() ([]T, error)) (all []T, err error) {
	for range 10 {
		all, err = list()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

// routes returns the IPv4 routes of all tables.
func (h *Host) routes() ([]netlink.Route, error) {
	return dump(func() ([]netlink.Route, error) {
		return h.links.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	})
}

// sink returns the route that drops the packets for the cluster's range while the tunnel is missing or down. They would
// otherwise leave by the default route, in clear text. It belongs to no device, so it outlives the tunnel.
func sink(addresses netip.Prefix) *netlink.Route {
	const metric = 1000 // the tunnel's route has 0
	return &netlink.Route{Dst: ipNet(addresses), Type: unix.RTN_BLACKHOLE, Priority: metric, Protocol: routeProtocol}
}

// addSink adds the sink, and removes that of any earlier range.
func (h *Host) addSink() error {
	return errors.Join(h.links.RouteReplace(sink(h.cfg.Range)),
		h.removeRoutes(func(r netlink.Route) bool { return r.Type == unix.RTN_BLACKHOLE && prefix(r.Dst) != h.cfg.Range }))
}

// removeRoutes deletes those of our routes that match.
func (h *Host) removeRoutes(matches func(netlink.Route) bool) error {
	all, err := h.routes()
	for _, r := range all {
		if r.Protocol == routeProtocol && matches(r) {
			route := &netlink.Route{Dst: r.Dst, Protocol: routeProtocol, Scope: r.Scope, Type: r.Type}
			err = errors.Join(err, ignoreMissing(h.links.RouteDel(route)))
		}
	}
	return err
}

func ignoreMissing(err error) error {
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH) || errors.Is(err, unix.ENODEV) {
		return nil
	}
	return err
}

// CheckRange returns errs.Conflict if the machine already uses addresses of the cluster's range.
func (h *Host) CheckRange() error {
	all, err := h.routes()
	if err != nil {
		return err
	}
	tunnel := -1
	if link, err := h.links.LinkByName(tunnelDevice); err == nil {
		tunnel = link.Attrs().Index
	}
	for _, r := range all {
		if r.Protocol != routeProtocol && r.LinkIndex != tunnel && h.cfg.Collides(prefix(r.Dst)) {
			return fmt.Errorf("the cluster network's range %s overlaps the route to %s on this agent: "+
				"remove the route, or end all tasks in mezzo networks and restart the masters with a --network_range "+
				"that your site does not use: %w", h.cfg.Range, r.Dst, errs.Conflict)
		}
	}
	return nil
}

// MachineNetworks returns the IPv4 networks that the machine has routes to, except those of the cluster network. It widens
// each to at least a /16, and stops at 1,024.
func MachineNetworks() (networks []netip.Prefix, err error) {
	const most, narrowest = 1024, 16
	tunnel := -1
	if link, err := netlink.LinkByName(tunnelDevice); err == nil {
		tunnel = link.Attrs().Index
	}
	add := func(r netlink.Route) bool {
		if p := prefix(r.Dst); r.Protocol != routeProtocol && r.LinkIndex != tunnel && wiring.IsSpecific(p) {
			if p = netip.PrefixFrom(p.Addr(), min(p.Bits(), narrowest)).Masked(); !slices.Contains(networks, p) {
				networks = append(networks, p)
			}
		}
		return len(networks) < most
	}
	return dump(func() ([]netip.Prefix, error) {
		err := netlink.RouteListFilteredIter(netlink.FAMILY_V4, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE, add)
		return networks, err
	})
}

// MachineAddresses returns the IPv4 addresses of the machine's devices. None of them is in the cluster network.
func MachineAddresses() (out []netip.Addr, err error) {
	all, err := dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_V4) })
	for _, a := range all {
		out = append(out, address(a.IP))
	}
	return out, err
}
