package wiring

import (
	"net/netip"
	"slices"

	"mezzo/api/wire/routes"
)

// This file has the further blocks of agents with many tasks. An agent is known by its subnet alone: pings, outages and the addresses
// of its machine belong to the subnet, and subnetOf leads there from any of its blocks.

// OwnBlocks has the first address of this agent's subnet, and of each of its further blocks.
const OwnBlocks Set = "own"

// AddBlock gives this agent a further block. The plan forgets what it knew of that block on another agent.
func (p *Plan) AddBlock(block netip.Prefix) {
	p.vacate(block)
	for a := range p.tasks {
		if block.Contains(a) {
			p.SetRemote(a, nil)
		}
	}
	p.layout.Blocks = append(slices.Clip(p.layout.Blocks), block)
	p.homes[block] = p.layout.Subnet
	p.elements.put(OwnBlocks, addressField(block.Addr()), "")
	p.use(block.Addr())
}

// blocksFor returns the sorted blocks that the peer with a subnet is to have. An agent never gives up a block, so the peer keeps
// those that no endpoint names at the moment. Their routes would otherwise come and go with its tasks.
func (p *Plan) blocksFor(subnet netip.Prefix, peer Peer) routes.Blocks {
	blocks := slices.Clone(peer.Blocks)
	if old := p.peers[subnet]; old.Machine == peer.Machine && old.Key == peer.Key {
		blocks = append(blocks, old.Blocks...)
	}
	blocks = slices.DeleteFunc(blocks, func(b netip.Prefix) bool {
		return b == subnet || b != p.layout.blockOf(b.Addr()) || p.layout.Owns(b.Addr()) || !p.layout.Range.Contains(b.Addr())
	})
	slices.SortFunc(blocks, netip.Prefix.Compare)
	return slices.Compact(blocks)
}

// vacate takes a block from the peer that has it, as its subnet or as a further block.
func (p *Plan) vacate(block netip.Prefix) {
	p.SetPeer(block, Peer{})
	if subnet, isBlock := p.homes[block]; isBlock {
		peer := p.peers[subnet]
		peer.Blocks = slices.DeleteFunc(slices.Clone(peer.Blocks), func(b netip.Prefix) bool { return b == block })
		delete(p.homes, block)
		p.storePeer(subnet, peer)
	}
}

// subnetOf returns the subnet of the agent that has an address. For an address of no known agent, it returns the block.
func (p *Plan) subnetOf(a netip.Addr) netip.Prefix {
	block := p.layout.blockOf(a)
	if subnet, isBlock := p.homes[block]; isBlock {
		return subnet
	}
	return block
}
