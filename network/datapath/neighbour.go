package datapath

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"mezzo/network/wiring"
)

// taskNeighbour returns the MAC address of a task. With ARP, a task could fill the machine's table of neighbours.
func taskNeighbour(a netip.Addr, index int) *netlink.Neigh {
	return &netlink.Neigh{LinkIndex: index, State: netlink.NUD_PERMANENT, IP: a.AsSlice(), HardwareAddr: mac(macOfTaskEnd, a)}
}

// peerNeighbour returns the MAC address of another agent's end of a VXLAN tunnel.
func (h *Host) peerNeighbour(subnet netip.Prefix) *netlink.Neigh {
	end := wiring.HostAddress(subnet)
	return &netlink.Neigh{LinkIndex: h.tunnel, State: netlink.NUD_PERMANENT, IP: end.AsSlice(), HardwareAddr: mac(macOfTunnel, end)}
}

// fdbEntry returns the entry of VXLAN's forwarding database (FDB) that leads a MAC address to a machine. In a deletion, the machine
// 0.0.0.0 stands for any.
func (h *Host) fdbEntry(to net.HardwareAddr, machine netip.Addr) *netlink.Neigh {
	return &netlink.Neigh{LinkIndex: h.tunnel, State: netlink.NUD_PERMANENT, Family: unix.AF_BRIDGE, Flags: netlink.NTF_SELF,
		IP: machine.AsSlice(), HardwareAddr: to}
}

// compareNeighbours compares the permanent neighbours of our devices. The kernel makes and removes the others by itself.
func (h *Host) compareNeighbours() ([]difference, error) {
	all, err := dump(func() ([]netlink.Neigh, error) { return h.links.NeighList(0, netlink.FAMILY_V4) })
	devices := h.devices()
	plan, kernel := map[string]entry[string]{}, map[string]entry[string]{}
	add := func(to map[string]entry[string], n *netlink.Neigh) {
		to["the neighbour "+n.IP.String()+" of "+devices[n.LinkIndex]] = entry[string]{
			value: string(n.HardwareAddr), ofTask: n.LinkIndex != h.tunnel,
			put: func() error { return h.links.NeighSet(n) }, remove: func() error { return h.links.NeighDel(n) },
		}
	}
	for _, n := range all {
		if devices[n.LinkIndex] != "" && n.State&netlink.NUD_PERMANENT != 0 {
			add(kernel, &n)
		}
	}
	for a, t := range h.tasks {
		if t.index != 0 {
			add(plan, taskNeighbour(a, t.index))
		}
	}
	for subnet := range h.vxlanPeers() {
		add(plan, h.peerNeighbour(subnet))
	}
	return compareEntries(plan, kernel), err
}

// compareFDB compares the forwarding database of a VXLAN tunnel.
func (h *Host) compareFDB() ([]difference, error) {
	type destination struct {
		machine netip.Addr
		unusual bool // the entry can expire, or names its own port, network identifier or device
	}
	messages, err := dump(func() ([][]byte, error) { // the library's NeighList omits the port and the device
		request := nl.NewNetlinkRequest(unix.RTM_GETNEIGH, unix.NLM_F_DUMP)
		request.AddData(&netlink.Ndmsg{Family: unix.AF_BRIDGE})
		return request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWNEIGH)
	})
	plan, kernel := map[string]entry[destination]{}, map[string]entry[destination]{}
	name := func(to net.HardwareAddr) string { return fmt.Sprintf("the FDB entry %s of %s", to, tunnelDevice) }
	remove := func(to net.HardwareAddr) error { return h.links.NeighDel(h.fdbEntry(to, netip.IPv4Unspecified())) }
	for _, m := range messages {
		n, err := netlink.NeighDeserialize(m)
		if err != nil || n.LinkIndex != h.tunnel {
			continue
		}
		has := func(kind uint16) bool { return attributesOf([][]byte{m[unix.SizeofNdMsg:]}, kind) != nil }
		unusual := n.State&netlink.NUD_PERMANENT == 0 || has(netlink.NDA_PORT) || has(netlink.NDA_VNI) || has(netlink.NDA_IFINDEX)
		kernel[name(n.HardwareAddr)] = entry[destination]{
			value: destination{address(n.IP), unusual}, remove: func() error { return remove(n.HardwareAddr) },
		}
	}
	for subnet, p := range h.vxlanPeers() {
		to := h.peerNeighbour(subnet).HardwareAddr
		plan[name(to)] = entry[destination]{value: destination{machine: p.Machine}, put: func() error {
			_ = remove(to) // the kernel replaces only an entry for another machine
			return h.links.NeighSet(h.fdbEntry(to, p.Machine))
		}}
	}
	return compareEntries(plan, kernel), err
}
