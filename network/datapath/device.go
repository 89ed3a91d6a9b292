package datapath

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/internal/hostchange"
	"mezzo/network/wiring"
)

// device is the plan of the tunnel, or of the host's end of a task's veth pair. It is up, has a gate, and has neither an IPv4
// address nor a master such as a bridge.
type device struct {
	name   string
	mtu    int
	mac    net.HardwareAddr // nil for WireGuard
	alias  string           // only the tunnel has one
	ofTask bool
}

// compareDevice compares an existing device with its plan. The gate comes first, so that no fix lets an unchecked packet pass.
func (h *Host) compareDevice(link netlink.Link, want device) (all []difference) {
	have := link.Attrs()
	check := func(matches bool, what string, fix func() error) {
		if !matches {
			all = append(all, difference{"the device " + want.name + " " + what, fix, want.ofTask})
		}
	}
	check(h.hasGate(link), "lacks its traffic filter", func() error { return h.addGate(have.Index) })
	check(have.Name == want.name, "has another name", func() error {
		return errors.Join(h.links.LinkSetDown(link), h.links.LinkSetName(link, want.name))
	})
	check(have.MasterIndex == 0, "is a port of another device", func() error { return h.links.LinkSetNoMaster(link) })
	check(have.MTU == want.mtu, "has another MTU", func() error { return h.links.LinkSetMTU(link, want.mtu) })
	check(want.mac == nil || slices.Equal(have.HardwareAddr, want.mac), "has another MAC address", func() error {
		return h.links.LinkSetHardwareAddr(link, want.mac)
	})
	usesARP := have.RawFlags&unix.IFF_NOARP == 0
	switch {
	case want.ofTask:
		check(!usesARP, "uses ARP", func() error { return h.links.LinkSetARPOff(link) })
	case want.mac != nil:
		check(usesARP, "uses no ARP", func() error { return h.links.LinkSetARPOn(link) })
	}
	check(want.ofTask || have.Alias == want.alias, "names another owner", func() error { return h.links.LinkSetAlias(link, want.alias) })
	check(have.Flags&net.FlagUp != 0, "is down", func() error {
		if !h.hasGate(link) {
			return errors.New("it lacks its traffic filter")
		}
		// When a WireGuard device comes up, the kernel changes this setting of the whole machine.
		err := hostchange.Host.Track(func() error { return h.links.LinkSetUp(link) }, "/proc/sys/net/ipv4/conf/all/send_redirects")
		if errors.Is(err, unix.EADDRINUSE) {
			return h.portInUse()
		}
		return err
	})
	return all
}

// devices returns the names of the plan's devices that exist, by their indexes.
func (h *Host) devices() map[int]string {
	names := map[int]string{h.tunnel: tunnelDevice}
	for a, t := range h.tasks {
		names[t.index] = wiring.Device(a)
	}
	delete(names, 0)
	return names
}

// compareAddresses finds the addresses of our devices; see localRoute.
func (h *Host) compareAddresses() (all []difference, _ error) {
	addresses, err := dump(func() ([]netlink.Addr, error) { return h.links.AddrList(nil, netlink.FAMILY_V4) })
	devices := h.devices()
	for _, a := range addresses {
		if name, ours := devices[a.LinkIndex]; ours {
			link := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: a.LinkIndex, Name: name}}
			all = append(all, difference{
				what: fmt.Sprintf("the address %s of %s is not in the plan", a.IPNet, name),
				fix:  func() error { return h.links.AddrDel(link, &netlink.Addr{IPNet: a.IPNet, Peer: a.Peer}) },
			})
		}
	}
	return all, err
}

// compareSettings compares the sysctls of our devices.
func (h *Host) compareSettings() (all []difference, _ error) {
	for _, name := range h.devices() {
		all = append(all, settingsOf(name)...)
	}
	return all, nil
}

// settingsOf returns the sysctls of one of our devices that are 0, but should not be. Any other value is right, because systemd
// sets rp_filter to 2 on each new device. The network works without these settings if /proc/sys is read-only.
func settingsOf(device string) (all []difference) {
	ofTask := device != tunnelDevice
	names := []string{forwardingOf(device), "ipv6/conf/" + device + "/disable_ipv6"} // the table drops IPv6 anyway
	if ofTask {
		names = append(names, "ipv4/conf/"+device+"/rp_filter") // stops false sources while the table is missing
	}
	for _, name := range names {
		if sysctlValue(name) == "0" && unix.Access("/proc/sys/net/"+name, unix.W_OK) == nil {
			fix := func() error { return os.WriteFile("/proc/sys/net/"+name, []byte("1"), 0) }
			all = append(all, difference{"the sysctl net/" + name + " is 0", fix, ofTask})
		}
	}
	return all
}

// findDevice returns the device with a name, or else one that is recognized although it has been renamed, or nil.
func findDevice(all []netlink.Link, name string, recognizes func(*netlink.LinkAttrs) bool) netlink.Link {
	var named, renamed netlink.Link
	for _, link := range all {
		if link.Attrs().Name == name {
			named = link
		} else if recognizes(link.Attrs()) {
			renamed = link
		}
	}
	return cmp.Or(named, renamed)
}
