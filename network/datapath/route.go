package datapath

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/network/sitenet"
	"mezzo/network/wiring"
)

// routeProtocol marks our routes.
const routeProtocol = sitenet.RouteProtocol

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

// The metrics of the two routes for each used prefix. The routes to peers and tasks have 0.
const tunnelMetric, sinkMetric = 500, 1000

// sink returns the route that drops the packets for used blocks while the tunnel is missing or down. They would
// otherwise leave by the default route, in clear text. It belongs to no device, so it outlives the tunnel.
func sink(blocks netip.Prefix) *netlink.Route {
	return &netlink.Route{Dst: ipNet(blocks), Type: unix.RTN_BLACKHOLE, Priority: sinkMetric, Protocol: routeProtocol}
}

// localRoute gives the machine one of its two addresses in the cluster network.
//
// They are local routes, and not addresses of a device. MPI, NCCL and other programs on the host's network use any device
// that has an address, but our rules refuse their connections through the tunnel.
func (h *Host) localRoute(a netip.Addr) *netlink.Route {
	return &netlink.Route{Dst: single(a), LinkIndex: h.tunnel, Src: a.AsSlice(),
		Table: unix.RT_TABLE_LOCAL, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST, Protocol: routeProtocol}
}

func (h *Host) taskRoute(a netip.Addr, index int) *netlink.Route {
	return &netlink.Route{LinkIndex: index, Dst: single(a), Scope: netlink.SCOPE_LINK, Src: h.cfg.Gateway.AsSlice(), Protocol: routeProtocol}
}

// peerRoute leads a block, which may be the subnet itself, to the end of a VXLAN tunnel that belongs to the agent with a subnet.
func (h *Host) peerRoute(subnet, block netip.Prefix) *netlink.Route {
	return &netlink.Route{Dst: ipNet(block), LinkIndex: h.tunnel, Gw: wiring.HostAddress(subnet).AsSlice(), Flags: int(netlink.FLAG_ONLINK),
		Src: wiring.HostAddress(h.cfg.Subnet).AsSlice(), Protocol: routeProtocol}
}

// plannedRoutes returns all routes of the plan. The local ones come first, because the others name them as their source.
func (h *Host) plannedRoutes() []*netlink.Route {
	own := wiring.HostAddress(h.cfg.Subnet)
	all := []*netlink.Route{h.localRoute(own), h.localRoute(h.cfg.Gateway)}
	for _, blocks := range h.used {
		all = append(all, sink(blocks),
			&netlink.Route{Dst: ipNet(blocks), LinkIndex: h.tunnel, Src: own.AsSlice(), Priority: tunnelMetric, Protocol: routeProtocol})
	}
	for a, t := range h.tasks {
		if t.index != 0 {
			all = append(all, h.taskRoute(a, t.index))
		}
	}
	for subnet, p := range h.vxlanPeers() {
		for _, block := range blocksOf(subnet, p) {
			all = append(all, h.peerRoute(subnet, block))
		}
	}
	return all
}

// routeKey is the place of a route. The kernel uses the first of several routes with the same key.
type routeKey struct {
	destination        netip.Prefix
	table, tos, metric int
}

func keyOf(r *netlink.Route) routeKey {
	return routeKey{prefix(r.Dst), cmp.Or(r.Table, unix.RT_TABLE_MAIN), r.Tos, r.Priority}
}

func (k routeKey) String() string {
	return fmt.Sprintf("the route to %s (table %d, metric %d)", k.destination, k.table, k.metric)
}

// isSameRoute reports whether two routes with the same key are equal in all fields, apart from the flags that the kernel sets.
func isSameRoute(a, b netlink.Route) bool {
	for _, r := range []*netlink.Route{&a, &b} {
		r.Dst, r.Table, r.Family = nil, 0, 0
		r.Src, r.Gw = r.Src.To4(), r.Gw.To4()
		r.Type = cmp.Or(r.Type, unix.RTN_UNICAST)
		r.Flags &= int(netlink.FLAG_ONLINK)
	}
	return reflect.DeepEqual(a, b)
}

// compareRoutes compares our routes: those in the tables main and local that have our protocol, or lead to a device of the plan.
// Another program's route in the place of a planned one stays behind it, and CheckUsed reports it.
func (h *Host) compareRoutes() (all []difference, _ error) {
	listed, err := h.routes()
	devices := h.devices()
	first, ours := map[routeKey]*netlink.Route{}, map[routeKey][]*netlink.Route{}
	for _, r := range listed {
		key := keyOf(&r)
		if key.table != unix.RT_TABLE_MAIN && key.table != unix.RT_TABLE_LOCAL {
			continue
		}
		isMarked := r.Protocol == routeProtocol && !h.isOfEndedTask(key.destination)
		if isMarked || devices[r.LinkIndex] != "" {
			ours[key] = append(ours[key], &r)
		}
		if first[key] == nil && h.cfg.Range.Overlaps(key.destination) {
			first[key] = &r
		}
	}
	remove := func(routes []*netlink.Route) (err error) {
		for _, r := range routes {
			r.Flags = 0
			err = errors.Join(err, ignoreMissing(h.links.RouteDel(r)))
		}
		return err
	}
	for _, want := range h.plannedRoutes() {
		key := keyOf(want)
		wrong := ours[key]
		if first[key] != nil && isSameRoute(*first[key], *want) {
			ours[key] = wrong[1:]
			continue
		}
		delete(ours, key)
		all = append(all, difference{
			what: key.String() + " is missing or has changed", ofTask: want.Scope == netlink.SCOPE_LINK,
			fix: func() error { return errors.Join(remove(wrong), h.links.RouteAddEcmp(want)) }, // this puts it first
		})
	}
	for key, extra := range ours { // last, so that a block that has grown always has a route
		if len(extra) > 0 {
			all = append(all, difference{what: key.String() + " is not in the plan", fix: func() error { return remove(extra) }})
		}
	}
	return all, err
}

// isOfEndedTask reports whether a destination is the address of a task that the plan lacks. Detach may be deleting its device.
func (h *Host) isOfEndedTask(destination netip.Prefix) bool {
	a := destination.Addr()
	return destination.IsSingleIP() && h.cfg.Owns(a) && a != wiring.HostAddress(h.cfg.Subnet) && h.tasks[a] == nil
}

// checkRules returns an error if the machine's routing rules (`ip rule`) keep packets from the plan's routes. The plan has no rule,
// so all of them belong to other programs. A rule of our own would change the order of theirs: the kernel puts a rule that
// names no priority before the first one that it has.
func (h *Host) checkRules() error {
	rules, err := dump(func() ([]netlink.Rule, error) { return h.links.RuleList(netlink.FAMILY_V4) })
	isStock := func(i, priority, table int) bool { return rules[i].Priority == priority && rules[i].Table == table }
	if err != nil || len(rules) == 3 && isStock(0, 0, unix.RT_TABLE_LOCAL) && isStock(1, 32766, unix.RT_TABLE_MAIN) {
		return nil //nolint:nilerr // a kernel without policy routing lists no rules
	}
	check := func(to netip.Addr, device int, from *netlink.RouteGetOptions) {
		found, _ := h.links.RouteGetWithOptions(to.AsSlice(), from) // an error means that a rule refuses the packet
		if len(found) == 0 || found[0].LinkIndex != device {
			err = fmt.Errorf("another program's routing rule keeps packets from the cluster network: look at `ip rule` on this agent, "+
				"and remove that rule, or put `to %s lookup main` before it: %w", h.cfg.Range, errs.Conflict)
		}
	}
	var somePeer netip.Addr
	for subnet := range h.peers {
		somePeer = wiring.HostAddress(subnet)
		check(somePeer, h.tunnel, nil)
	}
	for a, t := range h.tasks {
		if t.index != 0 {
			check(a, t.index, nil)
		}
		if t.index != 0 && somePeer.IsValid() {
			check(somePeer, h.tunnel, &netlink.RouteGetOptions{IifIndex: t.index, SrcAddr: a.AsSlice()})
		}
	}
	return err
}

// removeRoutes deletes those of our routes that match.
func (h *Host) removeRoutes(matches func(netlink.Route) bool) error {
	all, err := h.routes()
	for _, r := range all {
		if r.Protocol == routeProtocol && matches(r) {
			route := &netlink.Route{Dst: r.Dst, Protocol: routeProtocol, Scope: r.Scope, Type: r.Type, Priority: r.Priority}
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

// CheckUsed returns errs.Conflict if the machine depends on an address in the blocks that the cluster uses. If those blocks are the
// whole range, only routes count.
func CheckUsed(l wiring.Layout) (conflict error) {
	used, isWhole := l.Used, slices.Contains(l.Used, l.Range)
	err := sitenet.EachUse(func(u sitenet.Use) bool {
		if i := slices.IndexFunc(used, u.Network.Overlaps); i >= 0 && (!isWhole || u.Kind == sitenet.Route) {
			conflict = fmt.Errorf("the cluster network uses %s, which overlaps %s %s on this agent: "+
				"change that, or end all tasks in mezzo networks and restart the masters with a --network_range "+
				"that your site does not use: %w", used[i], u.Kind, strings.TrimSuffix(u.Network.String(), "/32"), errs.Conflict)
		}
		return conflict == nil
	})
	return cmp.Or(conflict, err)
}

// MachineAddresses returns the IPv4 addresses of the machine's devices. None of them is in the cluster network.
func MachineAddresses() (out []netip.Addr, err error) {
	all, err := dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_V4) })
	for _, a := range all {
		out = append(out, address(a.IP))
	}
	return out, err
}
