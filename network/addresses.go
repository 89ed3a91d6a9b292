package network

import (
	"encoding/binary"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"mezzo/network/datapath"
	"mezzo/network/wiring"
)

// addresses is the agent's pool, with a file that remembers the order of use and the reservations across restarts. The file
// contains the stamps of all addresses, and then their tags, in eight bytes each. The containers' records say which addresses are in use.
type addresses struct {
	subnet netip.Prefix
	pool   *wiring.Pool
	file   *os.File
}

func openAddresses(dir string, subnet netip.Prefix, endpoints map[string]*Attachment) (*addresses, error) {
	file, err := os.OpenFile(filepath.Join(dir, "addresses"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	saved, _ := io.ReadAll(io.LimitReader(file, 16<<(32-subnet.Bits())))
	var stamps []uint64
	for b := range slices.Chunk(saved[:len(saved)&^7], 8) {
		stamps = append(stamps, binary.LittleEndian.Uint64(b))
	}
	a := &addresses{subnet: subnet, pool: wiring.NewPool(subnet, stamps), file: file}
	for i, address := a.count(), subnet.Addr(); i < len(stamps); i, address = i+1, address.Next() {
		a.pool.Reserve(address, wiring.Tag(stamps[i]))
	}
	for _, e := range endpoints {
		if subnet.Contains(e.Address) {
			a.pool.Take(e.Address)
			a.save(e.Address)
		}
	}
	return a, nil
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
	if a.subnet.Contains(address) {
		a.pool.Release(address)
		a.save(address)
	}
}

func (a *addresses) save(address netip.Addr) {
	index, stamp := a.pool.Stamp(address)
	_, _ = a.file.WriteAt(binary.LittleEndian.AppendUint64(nil, stamp), 8*int64(index))
}

// count returns the number of addresses in the subnet.
func (a *addresses) count() int { return 1 << (32 - a.subnet.Bits()) }

// isForeign reports whether an address of the subnet is reserved for another principal than owner.
func (a *addresses) isForeign(address netip.Addr, owner wiring.Tag) bool {
	reserved := a.pool.ReservedFor(address)
	return reserved != 0 && reserved != owner
}

// reserve reserves the addresses of the backends that are in the subnet, unless they are reserved already.
func (a *addresses) reserve(backends []netip.AddrPort, owner wiring.Tag) {
	for _, b := range backends {
		if a.subnet.Contains(b.Addr()) && a.pool.ReservedFor(b.Addr()) == 0 {
			_ = a.setReservation(b.Addr(), owner) // The task runs already. A launch reports such an error; see ReserveForUDP.
		}
	}
}

func (a *addresses) setReservation(address netip.Addr, owner wiring.Tag) error {
	a.pool.Reserve(address, owner)
	index, _ := a.pool.Stamp(address)
	_, err := a.file.WriteAt(binary.LittleEndian.AppendUint64(nil, uint64(owner)), 8*int64(a.count()+index))
	return err
}
