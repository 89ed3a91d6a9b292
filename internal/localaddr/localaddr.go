// Package localaddr asks the kernel whether an address leads to this machine.
package localaddr

import (
	"errors"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Is reports whether a connection to addr would end on this machine. A list of the interfaces' addresses can't answer that,
// because a local route gives a machine a whole range. Is needs no privileges.
func Is(addr netip.Addr) (bool, error) {
	addr = addr.WithZone("").Unmap()
	if addr.IsLoopback() || addr.IsUnspecified() {
		return true, nil
	}
	routes, err := netlink.RouteGet(addr.AsSlice())
	for _, noRoute := range []error{unix.ENETUNREACH, unix.EHOSTUNREACH, unix.EACCES, unix.EINVAL, unix.EOPNOTSUPP, unix.EAFNOSUPPORT} {
		if errors.Is(err, noRoute) { // also that of a route of the type prohibit or blackhole, or of a kernel without IPv6
			return false, nil
		}
	}
	return len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL, err
}
