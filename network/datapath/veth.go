package datapath

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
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

// task is the plan of a task's veth pair. What is inside the task's namespace belongs to the task once the pair exists: a VPN client or
// a CNI plugin may change it.
type task struct {
	namespace string // its path
	mtu       int    // that of both ends; it outlasts a change of Config.MTU
	index     int    // of the host's end, as last seen; 0 if there was none
	first     int    // the index of the host's end that Attach has created; 0 for a task of an earlier agent
}

// Adopt adds a task of an earlier agent to the plan. Call it before Load.
func (h *Host) Adopt(path string, a netip.Addr) {
	t := &task{namespace: path, mtu: h.cfg.MTU}
	h.tasks[a] = t
	_ = setns.Network(path, func() error { // the task may have ended
		eth, err := netlink.LinkByName(taskDevice)
		if err == nil {
			t.mtu = eth.Attrs().MTU
		}
		return err
	})
}

// Forget removes a task from the plan. Call it before Detach, or Repair would create the task's device again. It returns
// the index of the device with which the task has begun, or 0 if that is unknown.
func (h *Host) Forget(a netip.Addr) (firstDevice int) {
	if t := h.tasks[a]; t != nil {
		firstDevice = t.first
	}
	delete(h.tasks, a)
	return firstDevice
}

// compareTasks compares the host's ends of the veth pairs, and notes their indexes.
func (h *Host) compareTasks() (all []difference, _ error) {
	links, err := dump(h.links.LinkList)
	if err != nil {
		return nil, err
	}
	byName := make(map[string]netlink.Link, len(links))
	for _, link := range links {
		byName[link.Attrs().Name] = link
	}
	for a, t := range h.tasks {
		plan := device{name: wiring.Device(a), mtu: t.mtu, mac: mac(macOfHostEnd, a), ofTask: true}
		link := byName[plan.name]
		if link == nil {
			link = findDevice(links, plan.name, func(l *netlink.LinkAttrs) bool {
				return l.Index == t.index || l.ParentIndex != 0 && l.NetNsID >= 0 && slices.Equal(l.HardwareAddr, plan.mac)
			})
		}
		t.index = 0
		switch {
		case link != nil:
			t.index = link.Attrs().Index
			all = append(all, h.compareDevice(link, plan)...)
		case isNamespace(t.namespace): // otherwise the task has ended, as in a reboot
			all = append(all, difference{"the device " + plan.name + " is missing", func() error { return h.createPair(a, t) }, true})
		}
	}
	return all, nil
}

func isNamespace(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Type == unix.NSFS_MAGIC
}

// Attach gives the network namespace at path a device with this address, and a default route, and adds it to the plan. After an error,
// the caller must call Forget and Detach.
//
// Errors: errs.Unsupported, errs.Forbidden.
func (h *Host) Attach(path string, a netip.Addr) error {
	t := &task{namespace: path, mtu: h.cfg.MTU}
	h.tasks[a] = t
	err := h.createPair(a, t)
	t.first = t.index
	return err
}

func (h *Host) createPair(a netip.Addr, t *task) error {
	path := t.namespace
	ns, err := netns.GetFromPath(path)
	if err != nil {
		return fmt.Errorf("open the network namespace %s: %w", path, err)
	}
	defer ns.Close()
	attrs := netlink.NewLinkAttrs()
	attrs.Name = wiring.Device(a)
	attrs.MTU = t.mtu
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
	t.index = veth.Index
	for _, d := range settingsOf(attrs.Name) {
		err = errors.Join(err, d.fix())
	}
	err = errors.Join(err, h.links.LinkSetARPOff(veth), h.links.LinkSetUp(veth),
		h.links.NeighAdd(taskNeighbour(a, t.index)), h.links.RouteReplace(h.taskRoute(a, t.index)))
	if err != nil {
		return fmt.Errorf("configure %s: %w", attrs.Name, err)
	}
	err = setns.Network(path, func() error {
		// The table drops IPv6. Its start would only take entries of the neighbour table, which all namespaces share.
		_ = switchOn("ipv6/conf/" + taskDevice + "/disable_ipv6") // the kernel may lack IPv6
		// The task's device may carry packets for a loopback address. The table lets none pass but those of dockerResolver.
		return switchOn("ipv4/conf/" + taskDevice + "/route_localnet")
	})
	if err != nil {
		return err
	}
	if err := h.configureInside(ns, a); err != nil {
		return fmt.Errorf("configure the task's %s: %w", taskDevice, err)
	}
	return nil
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

// Detach deletes the veth pair of the task with this address, if it exists. It waits for the kernel for some
// 30 ms, and may run concurrently with anything else.
func Detach(a netip.Addr) error { return deleteDevice(wiring.Device(a)) }

// DetachTask is like Detach. It also reports whether the task is known to have neither sent nor received a packet. firstDevice is the
// result of Forget: a device that a repair has created has not counted the earlier packets.
func DetachTask(a netip.Addr, firstDevice int) (wasSilent bool, err error) {
	link, err := takeDevice(wiring.Device(a))
	if link == nil || link.Attrs().Index != firstDevice {
		return false, err
	}
	counts := link.Attrs().Statistics
	return counts != nil && counts.RxPackets+counts.TxPackets+counts.RxDropped+counts.TxDropped == 0, err
}

func deleteDevice(name string) error {
	_, err := takeDevice(name)
	return err
}

// takeDevice deletes a device, and returns its last state, or nil if it does not exist.
func takeDevice(name string) (netlink.Link, error) {
	link, err := netlink.LinkByName(name)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil, nil
	}
	if err == nil {
		err = ignoreMissing(netlink.LinkDel(link))
	}
	if err != nil {
		return nil, fmt.Errorf("delete the device %s: %w", name, err)
	}
	return link, nil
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
