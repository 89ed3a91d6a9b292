package wiring

import (
	"encoding/binary"
	"net/netip"

	"mezzo/api/wire/routes"
)

// Layout is how the cluster's IPv4 addresses are divided. All agents' subnets and further blocks have the same size.
type Layout struct {
	Range    netip.Prefix // contains all of the following
	Services netip.Prefix // the service addresses, and Gateway
	Gateway  netip.Addr   // the router and name server of tasks; every agent has this address
	Subnet   netip.Prefix // this agent's
	// Blocks are this agent's further blocks. No task has the first or the last address of a subnet or a block.
	Blocks routes.Blocks
	// Used has the parts of Range that belong to the cluster. The rest is the site's, like any address outside Range. A Plan sets it.
	Used routes.Blocks
}

// Owns reports whether an address is in this agent's subnet or in one of its further blocks.
func (l Layout) Owns(a netip.Addr) bool { return l.Subnet.Contains(a) || l.Blocks.Contains(a) }

// blockOf returns the subnet or the further block that contains an address.
func (l Layout) blockOf(a netip.Addr) netip.Prefix {
	return netip.PrefixFrom(a, l.Subnet.Bits()).Masked()
}

// HostAddress returns the first address of an agent's subnet. Its machine sends from there to tasks on other agents.
func HostAddress(subnet netip.Prefix) netip.Addr { return subnet.Addr() }

// EntryAddress returns the last address of an agent's subnet. A connection to a published port comes
// from there if its backend is on another agent.
func EntryAddress(subnet netip.Prefix) netip.Addr { return nth(subnet, size(subnet)-1) }

// RelayPriority is the SO_PRIORITY of the sockets with which an agent relays a published port. Their connections come
// from EntryAddress too, so they reach only published ports, although the agent is root.
const RelayPriority = 0x6d7a0002

func size(subnet netip.Prefix) int { return 1 << (32 - subnet.Bits()) }

func nth(subnet netip.Prefix, n int) netip.Addr {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], number(subnet.Addr())+uint32(n))
	return netip.AddrFrom4(b)
}

func number(a netip.Addr) uint32 { return binary.BigEndian.Uint32(a.AsSlice()) }
