package routing

import (
	"math/bits"
	"net/netip"
	"slices"

	"mezzo/api/wire/routes"
	"mezzo/internal/sorted"
)

// This file decides which blocks of the range agents route. The range is large, and a site may use parts of it without any sign
// on a machine. So agents route only the blocks that have a subnet or a service. See docs/design/network.md#coexisting-with-the-host.
//
// Nothing of this is stored: each leader derives it from the leases and the services.

const (
	// maxUsed limits the prefixes that describe the used blocks. Beyond it, they also cover small gaps.
	maxUsed = 64
	// siteBits is the prefix length to which a network of the site is widened, because the site is likely to use its neighbours too.
	siteBits = 16
)

// restoreUsed derives the used blocks from the records.
func (t *Table) restoreUsed() {
	all := []netip.Prefix{routes.BlockOf(t.Range().Addr())} // it has the gateway
	for _, n := range t.leased {
		all = append(all, routes.BlocksOf(subnetsOf(n.lease))...)
	}
	for address := range t.services.addresses {
		all = append(all, routes.BlockOf(routes.Addr(address)))
	}
	t.setUsed(all)
}

func (t *Table) setUsed(all []netip.Prefix) {
	t.used = routes.Cover(all, routes.BlockBits)
	for length := routes.BlockBits - 1; len(t.used) > maxUsed; length-- {
		t.used = routes.Cover(t.used, length)
	}
}

// use adds blocks to the used ones, unless they begin in one. The agents get the news ahead of any later change.
func (t *Table) use(blocks netip.Prefix) {
	if t.used.Contains(blocks.Addr()) {
		return
	}
	t.setUsed(append(slices.Clone(t.used), blocks.Masked()))
	for _, index := range sorted.Keys(t.leased) {
		if n := t.leased[index]; n.connected {
			t.greet(n)
		}
	}
}

// useSubnet is use for a new subnet. Each change is a message to all agents, so a large cluster also takes the subnet's
// neighbours, up to a quarter of the number that it has.
func (t *Table) useSubnet(subnet netip.Prefix) {
	spare := 0
	if !t.isOnSite(subnet) {
		spare = bits.Len(uint((len(t.leased) + len(t.blocks)) / 8))
	}
	t.use(netip.PrefixFrom(subnet.Addr(), max(routes.BlockBits-spare, siteBits)))
}

// noteSite records which parts of the range overlap these networks of a machine.
func (t *Table) noteSite(networks []netip.Prefix) {
	const shift = 32 - siteBits
	for _, p := range networks {
		if !p.Overlaps(t.Range()) || p.Bits() <= t.Range().Bits() { // no subnet could avoid it
			continue
		}
		first := routes.Number(p.Masked().Addr()) >> shift
		for i := range uint32(1) << max(siteBits-p.Bits(), 0) {
			t.site[first+i] = true
		}
	}
}

// isOnSite reports whether some machine uses addresses in or near a subnet.
func (t *Table) isOnSite(subnet netip.Prefix) bool {
	return t.site[routes.Number(subnet.Addr())>>(32-siteBits)]
}
