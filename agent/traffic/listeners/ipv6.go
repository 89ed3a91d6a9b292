package listeners

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// The tables in /proc don't show the option IPV6_V6ONLY, so this file asks sock_diag(7).

// Sizes and offsets in the structs inet_diag_req_v2 and inet_diag_msg.
//
// Source: linux/inet_diag.h.
const (
	requestBytes  = 56
	statesOffset  = 4 // request: a mask of the states of TCP
	responseBytes = 72
	portOffset    = 4 // response: the local port, big-endian
	addressOffset = 8 // response: the local address
)

// markOnlyIPv6 sets Socket.OnlyIPv6. The thread must be in the sockets' namespace. If the kernel does not answer, they
// count as serving IPv4.
func markOnlyIPv6(all []Socket) {
	isUnclear := func(s Socket) bool { return !s.UDP && s.Addr.Addr() == netip.IPv6Unspecified() }
	if !slices.ContainsFunc(all, isUnclear) {
		return
	}
	data := make([]byte, requestBytes)
	data[0], data[1] = unix.AF_INET6, unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(data[statesOffset:], 1<<netlink.TCP_LISTEN)
	request := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
	request.AddRawData(data)
	rows, onlyIPv6 := 0, map[uint16]bool{}
	_ = request.ExecuteIter(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY, func(row []byte) bool { // see above
		if port, ok := parseOnlyIPv6(row); ok {
			onlyIPv6[port] = true
		}
		rows++
		return rows < maxSockets
	})
	for i, s := range all {
		all[i].OnlyIPv6 = isUnclear(s) && onlyIPv6[s.Addr.Port()]
	}
}

// parseOnlyIPv6 returns the port of a row of sock_diag. ok is false unless its socket listens on [::], and has IPV6_V6ONLY.
func parseOnlyIPv6(row []byte) (port uint16, ok bool) {
	if len(row) < responseBytes || !netip.AddrFrom16([16]byte(row[addressOffset:])).IsUnspecified() {
		return 0, false
	}
	attributes, _ := nl.ParseRouteAttr(row[responseBytes:]) // After an error there are none.
	for _, a := range attributes {
		ok = ok || a.Attr.Type == netlink.INET_DIAG_SKV6ONLY && len(a.Value) > 0 && a.Value[0] != 0
	}
	return binary.BigEndian.Uint16(row[portOffset:]), ok
}
