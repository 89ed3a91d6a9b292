// Package cards lists the addresses of this machine's network cards, and chooses the one under which other machines reach it.
// `mezzo init`, the master, the agent and the doctor all choose here. See docs/design/machines.md#an-agents-address.
package cards

import (
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// anywhere has an address of each family for which only the default route exists (RFC 5737, RFC 3849).
var anywhere = [2]netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}

// Read describes this machine. What the kernel does not return is missing from the result.
func Read() (m Machine) {
	const temporary, failed, deprecated = 0x01, 0x08, 0x20 // IFA_F_* of IPv6
	links := retry(netlink.LinkList)
	byIndex, hasUplink := map[int]netlink.Link{}, map[int]bool{}
	for _, link := range links {
		byIndex[link.Attrs().Index] = link
		if !slices.Contains([]string{"veth", "tuntap", "dummy"}, link.Type()) {
			hasUplink[link.Attrs().MasterIndex] = true
		}
	}
	for _, a := range retry(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, unix.AF_UNSPEC) }) {
		ip, _ := netip.AddrFromSlice(a.IP)
		ip = ip.Unmap()
		link := byIndex[a.LinkIndex]
		if link == nil || link.Attrs().Flags&net.FlagUp == 0 || !ip.IsGlobalUnicast() {
			continue
		}
		m.Addresses = append(m.Addresses, Address{
			IP: ip, Card: link.Attrs().Name, ForGuests: link.Type() == "bridge" && !hasUplink[a.LinkIndex],
			Transient: ip.Is6() && a.Flags&(temporary|failed|deprecated) != 0,
		})
	}
	m.Default4, m.Default6 = Source(anywhere[0]), Source(anywhere[1])
	return m
}

// retry repeats a listing that a concurrent change has interrupted.
func retry[T any](list func() ([]T, error)) (all []T) {
	for range 10 {
		var err error
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all
}

// Source returns the address from which this machine would send to another, or the zero value if it has no route.
func Source(to netip.Addr) netip.Addr {
	from, _ := route(netip.Addr{}, to)
	return from
}

// Lacks reports whether ip is surely not an address of this machine. It takes a few system calls.
func Lacks(ip netip.Addr) bool {
	_, err := route(ip, ip)
	return errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.ENETUNREACH) || errors.Is(err, unix.EAFNOSUPPORT)
}

// route lets the kernel select a route, and returns its source. It sends nothing. from may be the zero value.
func route(from, to netip.Addr) (netip.Addr, error) {
	if !to.IsValid() {
		return netip.Addr{}, unix.EINVAL
	}
	family := unix.AF_INET6
	if to.Unmap().Is4() {
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return netip.Addr{}, err
	}
	defer unix.Close(fd)
	if from.IsValid() {
		err = unix.Bind(fd, socketAddress(from, 0))
	}
	if err == nil {
		err = unix.Connect(fd, socketAddress(to, 9))
	}
	if err != nil {
		return netip.Addr{}, err
	}
	name, err := unix.Getsockname(fd)
	switch name := name.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrFrom4(name.Addr), nil
	case *unix.SockaddrInet6:
		return netip.AddrFrom16(name.Addr), nil
	}
	return netip.Addr{}, err
}

func socketAddress(ip netip.Addr, port int) unix.Sockaddr {
	if ip.Unmap().Is4() {
		return &unix.SockaddrInet4{Addr: ip.As4(), Port: port}
	}
	return &unix.SockaddrInet6{Addr: ip.As16(), Port: port}
}
