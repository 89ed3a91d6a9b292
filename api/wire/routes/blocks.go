package routes

import (
	"net/netip"
	"slices"
)

// BlockBits is the prefix length of a block, the unit in which a cluster takes addresses of its range into use. An agent's subnet
// is one block, and an agent with many tasks gets further ones.
const BlockBits = 24

// Blocks is a set of IPv4 blocks, as disjoint prefixes. A value never changes, so goroutines may share it.
type Blocks []netip.Prefix

// BlockOf returns the block that contains an address.
func BlockOf(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, BlockBits).Masked() }

// Contains reports whether an address is in one of the blocks.
func (b Blocks) Contains(a netip.Addr) bool {
	return slices.ContainsFunc(b, func(p netip.Prefix) bool { return p.Contains(a) })
}

// Overlaps reports whether a network shares an address with the blocks.
func (b Blocks) Overlaps(network netip.Prefix) bool { return slices.ContainsFunc(b, network.Overlaps) }

// Cover returns the shortest sorted list for the addresses of some prefixes. It first widens those that are longer than bits.
func Cover(prefixes []netip.Prefix, bits int) (b Blocks) {
	widened := make([]netip.Prefix, len(prefixes))
	for i, p := range prefixes {
		widened[i] = netip.PrefixFrom(p.Addr(), min(p.Bits(), bits)).Masked()
	}
	slices.SortFunc(widened, netip.Prefix.Compare) // a prefix comes before those that it contains
	parent := func(p netip.Prefix) netip.Prefix { return netip.PrefixFrom(p.Addr(), p.Bits()-1).Masked() }
	for _, p := range widened {
		if len(b) > 0 && b[len(b)-1].Contains(p.Addr()) {
			continue
		}
		for len(b) > 0 && parent(b[len(b)-1]) == parent(p) {
			p = parent(p)
			b = b[:len(b)-1]
		}
		b = append(b, p)
	}
	return b
}

// BlocksOf is the inverse of Prefixes.
func BlocksOf(prefixes []*Prefix) (b Blocks) {
	for _, p := range prefixes {
		b = append(b, p.Net())
	}
	return b
}

// Prefixes returns the blocks as messages have them.
func (b Blocks) Prefixes() (all []*Prefix) {
	for _, p := range b {
		all = append(all, NewPrefix(p))
	}
	return all
}
