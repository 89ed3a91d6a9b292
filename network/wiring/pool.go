package wiring

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"mezzo/api/errs"
)

// Pool hands out the addresses of an agent's subnet and further blocks. It chooses the one that has been free for longest,
// because other agents and name caches may still know an address under its previous task. The zero value has no addresses.
type Pool struct {
	blocks []netip.Prefix // all of the same size
	clock  uint64         // the highest stamp
	// These have an entry for each address of each block.
	stamps []uint64 // the clock when the address was last taken or released
	busy   []bool
	clean  []bool // the kernel tracks no flow of an earlier task with this address
	owners []Tag  // the principal for which the address is reserved, or 0
}

// maxIdleReserved is the number of free, reserved addresses at which a principal starts to reuse them. Otherwise a service that
// keeps restarting would reserve the whole subnet. It is small because reservations never expire.
const maxIdleReserved = 8

// Add adds a subnet or a block in which all addresses are free. stamps are the results of Stamp before a restart, in the order of
// the addresses; any may be missing.
func (p *Pool) Add(block netip.Prefix, stamps []uint64) {
	n, first := size(block), len(p.stamps)
	p.blocks = append(p.blocks, block)
	p.stamps = append(p.stamps, make([]uint64, n)...)
	p.busy = append(p.busy, make([]bool, n)...)
	p.clean = append(p.clean, make([]bool, n)...)
	p.owners = append(p.owners, make([]Tag, n)...)
	copy(p.stamps[first:], stamps)
	p.clock = slices.Max(p.stamps)
}

// Size returns the number of addresses for tasks.
func (p *Pool) Size() int { return len(p.busy) - 2*len(p.blocks) }

// Has reports whether an address is in one of the pool's blocks.
func (p *Pool) Has(a netip.Addr) bool { return p.index(a) >= 0 }

// isForTasks reports whether an index is neither the first nor the last of its block; see HostAddress and EntryAddress.
func (p *Pool) isForTasks(index int) bool {
	last := size(p.blocks[0]) - 1
	return index&last != 0 && index&last != last
}

// Reserve keeps an address of the pool for one principal, even after its task has ended. Other principals get the address only if
// no other is free, and the caller must then not Expose it for UDP. That protects published UDP ports from stale routes, because a
// datagram carries no Tag.
func (p *Pool) Reserve(a netip.Addr, owner Tag) { p.owners[p.index(a)] = owner }

// ReservedFor returns the principal for which an address of the pool is reserved, or 0.
func (p *Pool) ReservedFor(a netip.Addr) Tag { return p.owners[p.index(a)] }

// oldest returns the index of the address that has been free for longest, or 0, and the number of free addresses. It considers only
// the addresses whose reservation matches.
func (p *Pool) oldest(matches func(Tag) bool) (best, count int) {
	for i, busy := range p.busy {
		if busy || !matches(p.owners[i]) || !p.isForTasks(i) {
			continue
		}
		if count++; best == 0 || p.stamps[i] < p.stamps[best] {
			best = i
		}
	}
	return best, count
}

// Next returns the address for the next task of a principal. If clean is false, the caller must first delete the flows
// of all free addresses, and call Swept.
//
// Errors: errs.Exhausted.
func (p *Pool) Next(owner Tag) (a netip.Addr, clean bool, err error) {
	best, reserved := p.oldest(func(t Tag) bool { return t == owner })
	if reserved < maxIdleReserved {
		allowed, _ := p.oldest(func(t Tag) bool { return t == owner || t == 0 })
		lastResort, _ := p.oldest(func(Tag) bool { return true })
		best = cmp.Or(allowed, lastResort)
	}
	if best == 0 {
		return a, false, fmt.Errorf("all %d addresses of this agent's subnets are in use: run the task on another agent, "+
			"in a group, which shares one address, or on the host's network: %w", p.Size(), errs.Exhausted)
	}
	n := size(p.blocks[0])
	return nth(p.blocks[best/n], best%n), p.clean[best], nil
}

// Take marks an address of the pool as used.
func (p *Pool) Take(a netip.Addr) { p.set(a, true) }

// Release makes an address of the pool free.
func (p *Pool) Release(a netip.Addr) { p.set(a, false) }

func (p *Pool) set(a netip.Addr, busy bool) {
	i := p.index(a)
	p.clock++
	p.stamps[i] = p.clock
	p.busy[i] = busy
	p.clean[i] = false
}

// Free reports whether a is an address for tasks that no task has.
func (p *Pool) Free(a netip.Addr) bool {
	i := p.index(a)
	return i >= 0 && p.isForTasks(i) && !p.busy[i]
}

// Swept notes that the flows of all free addresses are deleted.
func (p *Pool) Swept() {
	for i, busy := range p.busy {
		p.clean[i] = !busy
	}
}

// Stamp returns what Add needs to know about an address of the pool.
func (p *Pool) Stamp(a netip.Addr) uint64 { return p.stamps[p.index(a)] }

// index returns the position of an address in the pool's lists, or -1.
func (p *Pool) index(a netip.Addr) int {
	for i, block := range p.blocks {
		if block.Contains(a) {
			return i*size(block) + int(number(a)-number(block.Addr()))
		}
	}
	return -1
}
