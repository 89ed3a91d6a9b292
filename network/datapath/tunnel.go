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

// compareTunnel compares the tunnel's device, and notes its index.
func (h *Host) compareTunnel() ([]difference, error) {
	all, err := dump(h.links.LinkList)
	if err != nil {
		return nil, err
	}
	link := findDevice(all, tunnelDevice, func(l *netlink.LinkAttrs) bool { return l.Alias != "" && l.Alias == h.cfg.Owner })
	for _, other := range all { // the kernel would let two of VXLAN share the port, but our rules don't
		if v, ok := other.(*netlink.Vxlan); ok && other != link && v.Port == int(h.cfg.TunnelPort) {
			return nil, h.portInUse()
		}
	}
	plan := device{name: tunnelDevice, mtu: h.cfg.MTU, alias: h.cfg.Owner}
	attributes := netlink.NewLinkAttrs()
	attributes.Name = tunnelDevice
	var next netlink.Link = &netlink.Wireguard{LinkAttrs: attributes}
	_, fits := link.(*netlink.Wireguard)
	if h.wireGuard == nil {
		plan.mac = mac(macOfTunnel, wiring.HostAddress(h.cfg.Subnet))
		attributes.HardwareAddr = plan.mac
		want := &netlink.Vxlan{LinkAttrs: attributes, VxlanId: tunnelID, Port: int(h.cfg.TunnelPort), SrcAddr: h.cfg.Machine.AsSlice()}
		have, isVXLAN := link.(*netlink.Vxlan)
		next, fits = want, isVXLAN && vxlanSettings(have) == vxlanSettings(want)
	}
	if !fits {
		what := "the device " + tunnelDevice + " is missing, or was made for other settings"
		return []difference{{what: what, fix: func() error { return h.replaceTunnel(link, next) }}}, nil
	}
	h.tunnel = link.Attrs().Index
	differences := h.compareDevice(link, plan)
	if h.wireGuard == nil || link.Attrs().Name != tunnelDevice {
		return differences, nil
	}
	key, err := h.compareWireGuardKey() // first, because the device takes its port when it comes up
	return append(key, differences...), err
}

// vxlanSettings returns the settings that decide where a VXLAN device sends, and what it accepts.
func vxlanSettings(v *netlink.Vxlan) [7]any {
	return [...]any{v.VxlanId, v.Port, address(v.SrcAddr), address(v.Group), v.VtepDevIndex, v.TTL, v.Learning}
}

func (h *Host) portInUse() error {
	return fmt.Errorf("another program on this agent uses UDP port %d, which the cluster network needs for its tunnel: "+
		"start all agents with another --network_tunnel_port: %w", h.cfg.TunnelPort, errs.Conflict)
}

// replaceTunnel deletes the old tunnel, unless that is nil, and creates the next.
func (h *Host) replaceTunnel(old, next netlink.Link) error {
	if old != nil {
		if err := deleteTunnel(old); err != nil {
			return err
		}
	}
	if err := h.links.LinkAdd(next); err != nil {
		return explain(err, "create the tunnel", next.Type())
	}
	// The owner comes at once, so that it removes the device after a later error. The device is down, so it has no IPv6 address yet.
	_ = switchOn("ipv6/conf/" + tunnelDevice + "/disable_ipv6")
	return errors.Join(h.links.LinkSetAlias(next, h.cfg.Owner), h.setOffload())
}

// deleteTunnel deletes the tunnel's device, after it has made sure that what leads there has a sink.
func deleteTunnel(link netlink.Link) error {
	all, err := dump(func() ([]netlink.Route, error) { return netlink.RouteList(link, netlink.FAMILY_V4) })
	for _, r := range all {
		if r.Gw == nil { // that of a peer has a gateway
			err = errors.Join(err, netlink.RouteReplace(sink(prefix(r.Dst))))
		}
	}
	return errors.Join(err, ignoreMissing(netlink.LinkDel(link)))
}

// setOffload does what `ethtool -K mzvx tx on` or `off` does, if the tunnel is VXLAN.
func (h *Host) setOffload() error {
	if h.wireGuard != nil {
		return nil
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	value := &struct{ command, on uint32 }{command: unix.ETHTOOL_STXCSUM}
	if !h.cfg.NoOffload {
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
		return fmt.Errorf("configure %s: %w", tunnelDevice, errno)
	}
	return nil
}

// vxlanPeers returns the peers that need a route, a neighbour and an FDB entry each. Those of WireGuard don't.
func (h *Host) vxlanPeers() map[netip.Prefix]wiring.Peer {
	if h.wireGuard != nil {
		return nil
	}
	return h.peers
}

// blocksOf returns a peer's subnet and then its further blocks, or nothing for the zero value.
func blocksOf(subnet netip.Prefix, p wiring.Peer) []netip.Prefix {
	if !p.Machine.IsValid() {
		return nil
	}
	return append([]netip.Prefix{subnet}, p.Blocks...)
}

// changePeers applies changes to the plan's peers, and to the kernel.
func (h *Host) changePeers(peers map[netip.Prefix]wiring.Peer) error {
	for subnet, p := range peers {
		old := h.peers[subnet]
		h.peers[subnet] = p
		if !p.Machine.IsValid() {
			delete(h.peers, subnet)
		}
		if h.wireGuard != nil {
			continue
		}
		if err := h.changeVXLANPeer(subnet, old, p); err != nil {
			return fmt.Errorf("the route to subnet %s: %w", subnet, err)
		}
	}
	if h.wireGuard != nil {
		return h.wireGuard.change(peers, h.cfg.TunnelPort)
	}
	return nil
}

// changeVXLANPeer replaces one peer, of which either version may be the zero value. A block may have gone to another peer already. Its
// new route stays, because the deletion names the old gateway.
func (h *Host) changeVXLANPeer(subnet netip.Prefix, old, p wiring.Peer) (err error) {
	neighbour, blocks := h.peerNeighbour(subnet), blocksOf(subnet, p)
	for _, block := range blocksOf(subnet, old) {
		if !slices.Contains(blocks, block) {
			err = errors.Join(err, ignoreMissing(h.links.RouteDel(h.peerRoute(subnet, block))))
		}
	}
	if !p.Machine.IsValid() {
		return errors.Join(err, ignoreMissing(h.links.NeighDel(neighbour)),
			ignoreMissing(h.links.NeighDel(h.fdbEntry(neighbour.HardwareAddr, netip.IPv4Unspecified()))))
	}
	err = errors.Join(err, h.links.NeighSet(h.fdbEntry(neighbour.HardwareAddr, p.Machine)), h.links.NeighSet(neighbour))
	for _, block := range blocks {
		err = errors.Join(err, h.links.RouteReplace(h.peerRoute(subnet, block)))
	}
	return err
}
