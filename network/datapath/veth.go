package datapath

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"mezzo/internal/setns"
	"mezzo/network/wiring"
)

// taskDevice is the name of a task's end of its veth pair.
const taskDevice = "eth0"

// dockerResolver is the address of the name server in Docker's containers, which many configurations of nginx and HAProxy name.
var dockerResolver = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// Attach gives the network namespace at path a device with this address, and a default route. After an error,
// the caller must call Detach.
//
// Errors: errs.Unsupported, errs.Forbidden.
func (h *Host) Attach(path string, a netip.Addr) error {
	ns, err := netns.GetFromPath(path)
	if err != nil {
		return fmt.Errorf("open the network namespace %s: %w", path, err)
	}
	defer ns.Close()
	attrs := netlink.NewLinkAttrs()
	attrs.Name = wiring.Device(a)
	attrs.MTU = h.cfg.MTU
	attrs.HardwareAddr = mac(macOfHostEnd, a)
	attrs.NumTxQueues, attrs.NumRxQueues = 1, 1 // the kernel would create one for each CPU, and then remove all but one
	veth := netlink.NewVeth(attrs)
	veth.PeerName = taskDevice
	veth.PeerHardwareAddr = mac(macOfTaskEnd, a)
	veth.PeerNamespace = netlink.NsFd(ns)
	if err := h.links.LinkAdd(veth); err != nil {
		return explain(err, "create a veth pair", "veth")
	}
	if err := h.addGate(veth.Index); err != nil {
		return err
	}
	withoutIPv6(attrs.Name)
	_ = switchOn("ipv4/conf/" + attrs.Name + "/rp_filter") // stops false sources while the table is missing
	// Both ends know each other. With ARP, a task could fill the machine's table of neighbours.
	err = errors.Join(h.links.LinkSetARPOff(veth), h.links.LinkSetUp(veth),
		h.links.NeighAdd(&netlink.Neigh{LinkIndex: veth.Index, IP: a.AsSlice(), HardwareAddr: veth.PeerHardwareAddr,
			State: netlink.NUD_PERMANENT}),
		h.links.RouteReplace(&netlink.Route{LinkIndex: veth.Index, Dst: single(a), Scope: netlink.SCOPE_LINK,
			Src: h.cfg.Gateway.AsSlice(), Protocol: routeProtocol}))
	if err != nil {
		return fmt.Errorf("configure %s: %w", attrs.Name, err)
	}
	if err := h.configureInside(ns, a); err != nil {
		return fmt.Errorf("configure the task's %s: %w", taskDevice, err)
	}
	// The task's device may carry packets for a loopback address. The table lets none pass but those of dockerResolver.
	return setns.Network(path, func() error { return switchOn("ipv4/conf/" + taskDevice + "/route_localnet") })
}

func (h *Host) configureInside(ns netns.NsHandle, a netip.Addr) error {
	inside, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer inside.Close()
	eth, err := inside.LinkByName(taskDevice)
	if err != nil {
		return err
	}
	index, gateway := eth.Attrs().Index, h.cfg.Gateway.AsSlice()
	return errors.Join(inside.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}), // lo
		inside.LinkSetUp(eth),
		inside.AddrAdd(eth, &netlink.Addr{IPNet: single(a)}),
		inside.NeighAdd(&netlink.Neigh{LinkIndex: index, IP: gateway, HardwareAddr: mac(macOfHostEnd, a), State: netlink.NUD_PERMANENT}),
		// Queries to this address leave the task, so they need no socket there, and the standby gets them too.
		inside.RouteAdd(&netlink.Route{LinkIndex: index, Dst: single(dockerResolver), Src: a.AsSlice(), Gw: gateway,
			Flags: int(netlink.FLAG_ONLINK), Table: unix.RT_TABLE_LOCAL}),
		// The cluster stays reachable if a CNI plugin replaces the default route.
		inside.RouteAdd(&netlink.Route{LinkIndex: index, Dst: ipNet(h.cfg.Range), Gw: gateway, Flags: int(netlink.FLAG_ONLINK)}),
		inside.RouteAdd(&netlink.Route{LinkIndex: index, Gw: gateway, Flags: int(netlink.FLAG_ONLINK), Priority: 100}))
}

// reroute restores the routes to local tasks. The kernel deletes them with the tunnel, which has their source address.
func (h *Host) reroute() error {
	return eachTask(func(a netip.Addr, index int) error {
		err := h.links.RouteReplace(&netlink.Route{LinkIndex: index, Dst: single(a), Scope: netlink.SCOPE_LINK,
			Src: h.cfg.Gateway.AsSlice(), Protocol: routeProtocol})
		if errors.Is(err, unix.ENETDOWN) {
			return nil
		}
		return ignoreMissing(err)
	})
}

// withoutIPv6 saves the kernel the work of giving a device an IPv6 address. The table drops IPv6 anyway.
func withoutIPv6(device string) { _ = switchOn("ipv6/conf/" + device + "/disable_ipv6") }

// Detach deletes the veth pair of the task with this address, if it exists. It waits for the kernel for some
// 30 ms, and may run concurrently with anything else.
func Detach(a netip.Addr) error { return deleteDevice(wiring.Device(a)) }

func deleteDevice(name string) error {
	link, err := netlink.LinkByName(name)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil
	}
	if err == nil {
		err = ignoreMissing(netlink.LinkDel(link))
	}
	if err != nil {
		return fmt.Errorf("delete the device %s: %w", name, err)
	}
	return nil
}

// Attached returns the addresses of all tasks that have a veth pair.
func Attached() (all []netip.Addr, err error) {
	err = eachTask(func(a netip.Addr, _ int) error {
		all = append(all, a)
		return nil
	})
	return all, err
}

func eachTask(visit func(a netip.Addr, index int) error) error {
	links, err := dump(netlink.LinkList)
	for _, link := range links {
		digits, ours := strings.CutPrefix(link.Attrs().Name, wiring.TaskDevicePrefix)
		if b, _ := hex.DecodeString(digits); ours && len(b) == 4 {
			err = errors.Join(err, visit(address(b), link.Attrs().Index))
		}
	}
	return err
}
