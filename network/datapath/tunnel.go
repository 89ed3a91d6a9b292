package datapath

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/hostchange"
	"mezzo/network/wiring"
)

const (
	tunnelID    = 0x6d7a // the VXLAN network identifier
	ethernetMTU = 1500
)

// Overhead returns the number of bytes that the tunnel adds to a packet.
func Overhead(encrypted bool) int {
	if encrypted {
		return udpOverhead + 16 + 16 // WireGuard's header, and its tag
	}
	return udpOverhead + 8 + 14 // the headers of VXLAN and Ethernet
}

// The second byte of our MAC addresses. An IP address follows, so no agent has to ask for one. They are set
// when a device is created, because udev replaces an address that the kernel chose.
const (
	macOfTunnel = iota
	macOfHostEnd
	macOfTaskEnd
)

func mac(kind byte, a netip.Addr) net.HardwareAddr { return append([]byte{2, kind}, a.AsSlice()...) }

// findUnderlay sets the MTU, and unsets Machine unless the tunnel can send from it. An agent behind NAT does
// not have the address that it advertises, and `mezzo local` has only loopback.
func (h *Host) findUnderlay(encrypted bool) error {
	addresses, err := dump(func() ([]netlink.Addr, error) { return h.links.AddrList(nil, netlink.FAMILY_V4) })
	if err != nil {
		return err
	}
	routes, err := h.routes()
	if err != nil {
		return err
	}
	h.underlay = newUnderlay(h.cfg)
	device := 0
	own := slices.IndexFunc(addresses, func(a netlink.Addr) bool { return address(a.IP) == h.cfg.Machine && !a.IP.IsLoopback() })
	fallback := slices.IndexFunc(routes, func(r netlink.Route) bool { return r.Table == unix.RT_TABLE_MAIN && prefix(r.Dst).Bits() <= 0 })
	if own >= 0 {
		device = addresses[own].LinkIndex
	} else {
		h.cfg.Machine = netip.Addr{}
	}
	if device <= 1 && fallback >= 0 { // 1 is lo
		device = routes[fallback].LinkIndex
	}
	mtu := ethernetMTU
	if link, err := h.links.LinkByIndex(device); err == nil && device > 1 {
		mtu = link.Attrs().MTU
	}
	h.cfg.MTU = cmp.Or(h.cfg.MTU, mtu-Overhead(encrypted))
	return nil
}

// buildTunnel creates the tunnel's device, or completes an existing one.
func (h *Host) buildTunnel() error {
	own := wiring.HostAddress(h.cfg.Subnet)
	link, err := h.tunnelDevice(own)
	if err != nil {
		return err
	}
	h.tunnel = link.Attrs().Index
	err = errors.Join(h.links.LinkSetAlias(link, h.cfg.Owner), h.links.LinkSetMTU(link, h.cfg.MTU))
	if h.wireGuard == nil {
		err = errors.Join(err, setOffload(!h.cfg.NoOffload))
	}
	if err != nil {
		return fmt.Errorf("configure %s: %w", tunnelDevice, err)
	}
	if err := h.addGate(h.tunnel); err != nil {
		return err
	}
	withoutIPv6(tunnelDevice)
	// When a WireGuard device comes up, the kernel changes this setting of the whole machine.
	err = hostchange.Host.Track(func() error { return h.links.LinkSetUp(link) }, "/proc/sys/net/ipv4/conf/all/send_redirects")
	if errors.Is(err, unix.EADDRINUSE) {
		return h.portInUse()
	}
	return err
}

// claimAddresses gives the machine its two addresses in the cluster network.
//
// They are local routes, and not addresses of a device. MPI, NCCL and other programs on the host's network use any device
// that has an address, but our rules refuse their connections through the tunnel.
func (h *Host) claimAddresses() (err error) {
	own := wiring.HostAddress(h.cfg.Subnet)
	for _, a := range []netip.Addr{own, h.cfg.Gateway} {
		err = errors.Join(err, h.links.RouteReplace(&netlink.Route{Dst: single(a), LinkIndex: h.tunnel, Src: a.AsSlice(),
			Table: unix.RT_TABLE_LOCAL, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST, Protocol: routeProtocol}))
	}
	return err
}

func (h *Host) portInUse() error {
	return fmt.Errorf("another program on this agent uses UDP port %d, which the cluster network needs for its tunnel: "+
		"start all agents with another --network_tunnel_port: %w", h.cfg.TunnelPort, errs.Conflict)
}

// tunnelDevice returns the device, which it replaces if it is of the other kind, or was made for other settings.
func (h *Host) tunnelDevice(own netip.Addr) (netlink.Link, error) {
	all, err := dump(h.links.LinkList)
	if err != nil {
		return nil, err
	}
	var found netlink.Link
	for _, link := range all {
		v, ok := link.(*netlink.Vxlan)
		switch {
		case link.Attrs().Name == tunnelDevice:
			found = link
		case ok && v.Port == int(h.cfg.TunnelPort): // the kernel would let two of VXLAN share the port, but our rules don't
			return nil, h.portInUse()
		}
	}
	if h.wireGuard != nil {
		return h.wireGuardDevice(found, own)
	}
	want := &netlink.Vxlan{LinkAttrs: netlink.NewLinkAttrs(), VxlanId: tunnelID, Port: int(h.cfg.TunnelPort)}
	want.SrcAddr = h.cfg.Machine.AsSlice()
	want.Name = tunnelDevice
	want.HardwareAddr = mac(macOfTunnel, own)
	v, ok := found.(*netlink.Vxlan)
	if ok && v.Port == want.Port && address(v.SrcAddr) == h.cfg.Machine && slices.Equal(v.HardwareAddr, want.HardwareAddr) {
		return found, nil
	}
	return want, explain(h.replaceDevice(found, want), "create a VXLAN device", "vxlan")
}

// replaceDevice deletes the old tunnel, unless that is nil, and creates the next.
func (h *Host) replaceDevice(old, next netlink.Link) error {
	if old != nil {
		if err := deleteTunnel(); err != nil {
			return err
		}
	}
	if err := h.links.LinkAdd(next); err != nil {
		return err
	}
	return h.links.LinkSetAlias(next, h.cfg.Owner) // at once, so that the owner removes it after a later error
}

// deleteTunnel deletes the tunnel's device, after it has made sure that what leads there has a sink.
func deleteTunnel() error {
	link, err := netlink.LinkByName(tunnelDevice)
	if err != nil {
		return deleteDevice(tunnelDevice)
	}
	all, err := dump(func() ([]netlink.Route, error) { return netlink.RouteList(link, netlink.FAMILY_V4) })
	for _, r := range all {
		if r.Gw == nil { // that of a peer has a gateway
			err = errors.Join(err, netlink.RouteReplace(sink(prefix(r.Dst))))
		}
	}
	return errors.Join(err, deleteDevice(tunnelDevice))
}

// setOffload does what `ethtool -K mzvx tx on` or `off` does.
func setOffload(on bool) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	value := &struct{ command, on uint32 }{command: unix.ETHTOOL_STXCSUM}
	if on {
		value.on = 1
	}
	request := &struct { // struct ifreq
		name [unix.IFNAMSIZ]byte
		data unsafe.Pointer
		_    [24]byte
	}{data: unsafe.Pointer(value)}
	copy(request.name[:], tunnelDevice)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(request)))
	runtime.KeepAlive(value)
	if errno != 0 {
		return errno
	}
	return nil
}

// peerEntries returns what leads to another agent: a route to its subnet, the MAC address of its end of the
// tunnel, and the machine that has this MAC address.
func (h *Host) peerEntries(subnet netip.Prefix, machine netip.Addr) (route *netlink.Route, neighbour, forwarding *netlink.Neigh) {
	end := wiring.HostAddress(subnet)
	route = &netlink.Route{Dst: ipNet(subnet), LinkIndex: h.tunnel, Gw: end.AsSlice(), Flags: int(netlink.FLAG_ONLINK),
		Src: wiring.HostAddress(h.cfg.Subnet).AsSlice(), Protocol: routeProtocol}
	neighbour = &netlink.Neigh{LinkIndex: h.tunnel, State: netlink.NUD_PERMANENT, IP: end.AsSlice(), HardwareAddr: mac(macOfTunnel, end)}
	forwarding = &netlink.Neigh{LinkIndex: h.tunnel, State: netlink.NUD_PERMANENT, Family: unix.AF_BRIDGE, Flags: netlink.NTF_SELF,
		IP: machine.AsSlice(), HardwareAddr: neighbour.HardwareAddr}
	return route, neighbour, forwarding
}

func (h *Host) changePeers(peers map[netip.Prefix]wiring.Peer) error {
	if h.wireGuard != nil {
		return h.wireGuard.change(peers, h.cfg.TunnelPort)
	}
	for subnet, p := range peers {
		var err error
		if p.Machine.IsValid() {
			route, neighbour, forwarding := h.peerEntries(subnet, p.Machine)
			err = errors.Join(h.links.NeighSet(forwarding), h.links.NeighSet(neighbour), h.links.RouteReplace(route))
		} else {
			route, neighbour, forwarding := h.peerEntries(subnet, netip.IPv4Unspecified()) // stands for any machine
			err = errors.Join(ignoreMissing(h.links.RouteDel(route)), ignoreMissing(h.links.NeighDel(neighbour)),
				ignoreMissing(h.links.NeighDel(forwarding)))
		}
		if err != nil {
			return fmt.Errorf("the route to subnet %s: %w", subnet, err)
		}
	}
	return nil
}

// replacePeers adds the peers, and removes the entries of all others.
func (h *Host) replacePeers(peers map[netip.Prefix]wiring.Peer) error {
	if h.wireGuard != nil {
		return h.wireGuard.load(peers, h.cfg.TunnelPort)
	}
	forwarding, err := dump(func() ([]netlink.Neigh, error) { return h.links.NeighList(h.tunnel, unix.AF_BRIDGE) })
	if err != nil {
		return err
	}
	gone := map[netip.Prefix]wiring.Peer{}
	for _, entry := range forwarding { // this entry of a peer is added first and removed last
		if len(entry.HardwareAddr) != 6 {
			continue
		}
		subnet := netip.PrefixFrom(address(net.IP(entry.HardwareAddr[2:])), h.cfg.Subnet.Bits()).Masked()
		if !peers[subnet].Machine.IsValid() {
			gone[subnet] = wiring.Peer{}
		}
	}
	return errors.Join(h.changePeers(gone), h.changePeers(peers))
}
