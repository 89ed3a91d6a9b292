package wiring

import (
	"net/netip"
	"slices"

	"mezzo/api/wire/routes"
)

// UsedBlocks has the first address of each block of Layout.Used.
const UsedBlocks Set = "used"

// Layout returns the plan's layout, with the blocks that are in use now.
func (p *Plan) Layout() Layout { return p.layout }

// SetUsed sets the blocks that the masters list as used. The blocks of the peers and services that the plan knows stay in use,
// because masters that have lost their records list too few.
func (p *Plan) SetUsed(listed routes.Blocks) {
	all := append(slices.Clone(listed), p.layout.Subnet, routes.BlockOf(p.layout.Gateway))
	for subnet := range p.peers {
		all = append(all, subnet)
	}
	for block := range p.homes {
		all = append(all, block)
	}
	for f := range p.frontends {
		if f.Kind() == Services {
			all = append(all, routes.BlockOf(f.Addr))
		}
	}
	p.replaceUsed(all)
}

// use adds the block of an address.
func (p *Plan) use(a netip.Addr) {
	if !p.layout.Used.Contains(a) {
		p.replaceUsed(append(slices.Clone(p.layout.Used), routes.BlockOf(a)))
	}
}

// replaceUsed ignores prefixes outside the range, so that a wrong record can't take the machine's other networks.
func (p *Plan) replaceUsed(all []netip.Prefix) {
	isOutside := func(b netip.Prefix) bool {
		return b.Bits() < p.layout.Range.Bits() || !p.layout.Range.Contains(b.Addr())
	}
	old, next := p.layout.Used, routes.Cover(slices.DeleteFunc(all, isOutside), routes.BlockBits)
	if slices.Equal(old, next) {
		return
	}
	p.layout.Used = next
	p.includeBlocks(old, next, false)
	p.includeBlocks(next, old, true)
}

// includeBlocks adds blocks to the set UsedBlocks, or removes them. It skips the prefixes that are also in unchanged.
func (p *Plan) includeBlocks(blocks, unchanged routes.Blocks, in bool) {
	for _, b := range blocks {
		if slices.Contains(unchanged, b) {
			continue
		}
		for n := 0; n < size(b); n += 1 << (32 - routes.BlockBits) {
			p.elements.include(UsedBlocks, addressField(nth(b, n)), in)
		}
	}
}
