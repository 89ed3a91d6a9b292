package wiring

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"mezzo/api/errs"
)

// Pool hands out the addresses of an agent's subnet. It chooses the one that has been free for longest,
// because other agents and name caches may still know an address under its previous task.
type Pool struct {
	subnet netip.Prefix
	clock  uint64 // the highest stamp
	// These have an entry for each address of the subnet.
	stamps []uint64 // the clock when the address was last taken or released
	busy   []bool
	clean  []bool // the kernel tracks no flow of an earlier task with this address
	owners []Tag  // the principal for which the address is reserved, or 0
}

// maxIdleReserved is the number of free, reserved addresses at which a principal starts to reuse them. Otherwise a service that
// keeps restarting would reserve the whole subnet. It is small because reservations never expire.
const maxIdleReserved = 8

// NewPool returns a pool in which all addresses are free. stamps are the results of Stamp before a
// restart, by index; any may be missing.
func NewPool(subnet netip.Prefix, stamps []uint64) *Pool {
	n := size(subnet)
	p := &Pool{subnet: subnet, stamps: make([]uint64, n), busy: make([]bool, n), clean: make([]bool, n), owners: make([]Tag, n)}
	copy(p.stamps, stamps)
	p.clock = slices.Max(p.stamps)
	return p
}

// Size returns the number of addresses for tasks.
func (p *Pool) Size() int { return len(p.busy) - 2 }

// Reserve keeps an address of the subnet for one principal, even after its task has ended. Other principals get the address only if
// no other is free, and the caller must then not Expose it for UDP. That protects published UDP ports from stale routes, because a
// datagram carries no Tag.
func (p *Pool) Reserve(a netip.Addr, owner Tag) { p.owners[p.index(a)] = owner }

// ReservedFor returns the principal for which an address of the subnet is reserved, or 0.
func (p *Pool) ReservedFor(a netip.Addr) Tag { return p.owners[p.index(a)] }

// oldest returns the index of the address that has been free for longest, or 0, and the number of free addresses. It considers only
// the addresses whose reservation matches.
func (p *Pool) oldest(matches func(Tag) bool) (best, count int) {
	for i := 1; i < len(p.busy)-1; i++ { // without HostAddress and EntryAddress
		if p.busy[i] || !matches(p.owners[i]) {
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
		return a, false, fmt.Errorf("all %d addresses of this agent's subnet %s are in use: run the task on another agent, "+
			"in a group, which shares one address, or on the host's network: %w", p.Size(), p.subnet, errs.Exhausted)
	}
	return nth(p.subnet, best), p.clean[best], nil
}

// Take marks an address of the subnet as used.
func (p *Pool) Take(a netip.Addr) { p.set(a, true) }

// Release makes an address of the subnet free.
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
	return p.subnet.Contains(a) && a != HostAddress(p.subnet) && a != EntryAddress(p.subnet) && !p.busy[p.index(a)]
}

// Swept notes that the flows of all free addresses are deleted.
func (p *Pool) Swept() {
	for i, busy := range p.busy {
		p.clean[i] = !busy
	}
}

// Stamp returns what NewPool needs to know about an address of the subnet.
func (p *Pool) Stamp(a netip.Addr) (index int, stamp uint64) { return p.index(a), p.stamps[p.index(a)] }

func (p *Pool) index(a netip.Addr) int { return int(number(a) - number(p.subnet.Addr())) }
