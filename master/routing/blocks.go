package routing

import (
	"slices"
	"time"

	"mezzo/api/wire/routes"
)

// This file gives further blocks of addresses to the agents that have many tasks. A block is a free subnet of the plan, and stays
// with its agent as long as the agent's own subnet does. See docs/design/network.md#address-blocks.

const (
	// maxBlocks limits the further blocks of one agent.
	maxBlocks = 63
	// spareAddresses are for containers without an endpoint, such as one that an agent is still removing.
	spareAddresses = 16
)

// grow gives an agent blocks until a quarter of its addresses is spare, because the agent shares the last quarter among accounts. If
// no block is available, the agent refuses the launches that don't fit.
func (t *Table) grow(n *node) {
	isCrowded := func() bool {
		addresses := (1 + len(n.lease.GetPeer().GetBlocks())) * (subnetSize - 2)
		return len(n.endpoints)+spareAddresses > addresses*3/4
	}
	// Five eighths of the range stay for the subnets of agents. With the default range, that is enough for 10,080 agents.
	for isCrowded() && t.mayAddBlock(n) && len(t.blocks) < t.plan.subnets*3/8 && t.cfg.IsCurrent() {
		index, err := t.freeSubnet()
		if err != nil {
			return
		}
		t.addBlock(n, index)
		t.greet(n)
	}
}

func (t *Table) mayAddBlock(n *node) bool { return len(n.lease.GetPeer().GetBlocks()) < maxBlocks }

// addBlock gives n the free subnet with this index as a further block. The agent's endpoints name the block when they next change.
func (t *Table) addBlock(n *node, index int) {
	block := t.plan.subnet(index)
	t.blocks[index] = n
	t.changeLease(n, func(l *routes.Lease) { l.Peer.Blocks = append(l.Peer.Blocks, block) })
	t.useSubnet(block.Net())
}

// adoptBlocks lets an agent that has kept its subnet keep those of its blocks that the registry lacks, if they are free.
func (t *Table) adoptBlocks(now time.Time, n *node, r *routes.Resume) {
	if r.GetSubnet().Net() != n.lease.GetPeer().GetSubnet().Net() {
		return
	}
	for _, block := range r.GetBlocks() {
		if !t.mayAddBlock(n) {
			return
		}
		if index, isFree := t.vacate(now, block); isFree {
			t.addBlock(n, index)
		}
	}
}

// restoreBlocks notes the blocks of a stored lease. It returns false, and notes none, unless all of them are free subnets of the plan.
func (t *Table) restoreBlocks(n *node, peer *routes.Peer) bool {
	var indexes []int
	for _, block := range peer.GetBlocks() {
		index, ok := t.plan.indexOf(block)
		if !ok || t.holder(index) != nil {
			return false
		}
		indexes = append(indexes, index)
	}
	for _, index := range indexes {
		t.blocks[index] = n
	}
	return true
}

// holder returns the agent that has the subnet with this index, as its own or as a further block, or nil.
func (t *Table) holder(index int) *node {
	if n := t.leased[index]; n != nil {
		return n
	}
	return t.blocks[index]
}

// isFull reports whether all subnets of the plan have a holder.
func (t *Table) isFull() bool { return len(t.leased)+len(t.blocks) == t.plan.subnets }

// subnetsOf returns the subnet of a lease, and then its blocks.
func subnetsOf(l *routes.Lease) []*routes.Prefix {
	return slices.Concat([]*routes.Prefix{l.GetPeer().GetSubnet()}, l.GetPeer().GetBlocks())
}
