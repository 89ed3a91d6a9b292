package network

import (
	"encoding/binary"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"mezzo/api/wire/routes"
	"mezzo/network/datapath"
	"mezzo/network/wiring"
)

// addresses is the agent's pool, with a file that remembers the order of use and the reservations across restarts. The file has a
// section for the subnet, and then one for each further block, in numbers of eight bytes. A section contains the stamps of all its
// addresses, and then their tags. That of a further block has the block's first address in front. The containers' records say which
// addresses are in use.
type addresses struct {
	subnet   netip.Prefix
	pool     wiring.Pool
	file     *os.File
	saved    []uint64             // the file's content when it was opened
	sections map[netip.Prefix]int // the position of each section's first stamp, in numbers; also for blocks that the agent has lost
	end      int                  // the position behind the last section
}

func openAddresses(dir string, l wiring.Layout, endpoints map[string]*Attachment) (*addresses, error) {
	file, err := os.OpenFile(filepath.Join(dir, "addresses"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	a := &addresses{subnet: l.Subnet, file: file, sections: map[netip.Prefix]int{l.Subnet: 0}}
	saved, _ := io.ReadAll(file)
	for b := range slices.Chunk(saved[:len(saved)&^7], 8) {
		a.saved = append(a.saved, binary.LittleEndian.Uint64(b))
	}
	for a.end = 2 * a.count(); a.end < len(a.saved); a.end += 1 + 2*a.count() {
		if block := a.blockOf(routes.Addr(uint32(a.saved[a.end]))); block.IsValid() && block != l.Subnet {
			a.sections[block] = a.end + 1
		}
	}
	for _, block := range append([]netip.Prefix{l.Subnet}, l.Blocks...) {
		a.add(block, endpoints)
	}
	return a, nil
}

// add adds the subnet or a further block to the pool.
func (a *addresses) add(block netip.Prefix, endpoints map[string]*Attachment) {
	first, exists := a.sections[block]
	if !exists {
		first = a.end + 1
		a.sections[block] = first
		a.end = first + 2*a.count()
	}
	_ = a.nameSection(block) // a reservation tries again, and the order of use may get lost
	section := make([]uint64, 2*a.count())
	copy(section, a.saved[min(first, len(a.saved)):])
	a.pool.Add(block, section[:a.count()])
	address := block.Addr()
	for _, tag := range section[a.count():] {
		a.pool.Reserve(address, wiring.Tag(tag))
		address = address.Next()
	}
	for _, e := range endpoints {
		if block.Contains(e.Address) {
			a.pool.Take(e.Address)
			a.save(e.Address)
		}
	}
}

// nameSection writes a further block's address in front of its section.
func (a *addresses) nameSection(block netip.Prefix) error {
	if block == a.subnet {
		return nil
	}
	return a.write(a.sections[block]-1, uint64(routes.Number(block.Addr())))
}

func (a *addresses) write(position int, number uint64) error {
	_, err := a.file.WriteAt(binary.LittleEndian.AppendUint64(nil, number), 8*int64(position))
	return err
}

func (a *addresses) blockOf(address netip.Addr) netip.Prefix {
	return netip.PrefixFrom(address, a.subnet.Bits()).Masked()
}

// position returns where the file has the stamp of an address.
func (a *addresses) position(address netip.Addr) int {
	return a.sections[a.blockOf(address)] + int(routes.Number(address))%a.count()
}

// take returns an address without tracked flows, which would lead one tenant's packets to the next. Deleting
// flows is slow, so it is done for all free addresses at once.
func (a *addresses) take(owner wiring.Tag) (netip.Addr, error) {
	next, clean, err := a.pool.Next(owner)
	if err != nil {
		return next, err
	}
	if !clean {
		if err := a.sweep(); err != nil {
			return netip.Addr{}, err
		}
	}
	a.pool.Take(next)
	a.save(next)
	return next, nil
}

// sweep deletes the flows of all free addresses.
func (a *addresses) sweep() error {
	err := datapath.DeleteFlows(func(f wiring.Flow) bool { return a.pool.Free(f.Client) || a.pool.Free(f.Server.Addr()) })
	if err == nil {
		a.pool.Swept()
	}
	return err
}

func (a *addresses) release(address netip.Addr) {
	if a.pool.Has(address) {
		a.pool.Release(address)
		a.save(address)
	}
}

func (a *addresses) save(address netip.Addr) {
	_ = a.write(a.position(address), a.pool.Stamp(address))
}

// count returns the number of addresses in the subnet, and in each further block.
func (a *addresses) count() int { return 1 << (32 - a.subnet.Bits()) }

// isForeign reports whether an address of the pool is reserved for another principal than owner.
func (a *addresses) isForeign(address netip.Addr, owner wiring.Tag) bool {
	reserved := a.pool.ReservedFor(address)
	return reserved != 0 && reserved != owner
}

// reserve reserves the addresses of the backends that are in the pool, unless they are reserved already.
func (a *addresses) reserve(backends []netip.AddrPort, owner wiring.Tag) {
	for _, b := range backends {
		if a.pool.Has(b.Addr()) && a.pool.ReservedFor(b.Addr()) == 0 {
			_ = a.setReservation(b.Addr(), owner) // The task runs already. A launch reports such an error; see ReserveForUDP.
		}
	}
}

func (a *addresses) setReservation(address netip.Addr, owner wiring.Tag) error {
	a.pool.Reserve(address, owner)
	return errors.Join(a.nameSection(a.blockOf(address)), a.write(a.position(address)+a.count(), uint64(owner)))
}
