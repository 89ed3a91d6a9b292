// Package clientnet names the addresses that count as one client, for all limits that apply before a login.
//
//mezzo:pure package
package clientnet

import "net/netip"

// Of names the client that has an address: a single IPv4 address, or an IPv6 /64 network, which is what one customer of an
// internet provider gets. All loopback addresses are one client, because any process can bind any of them.
// All invalid addresses are one client too.
//
// No name is a prefix of another, so a caller may append text to it.
func Of(a netip.Addr) string {
	a = a.Unmap().WithZone("")
	if a.IsLoopback() {
		return "loopback/"
	}
	if a.Is6() {
		p, _ := a.Prefix(64) // fails only for IPv4
		return p.String()
	}
	return a.String() + "/32"
}

// OfRemote is Of for the remote address of a connection, "ip:port".
func OfRemote(remote string) string {
	from, _ := netip.ParseAddrPort(remote) // zero for a unix socket
	return Of(from.Addr())
}
