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

// addresses is the agent's pool, with a file that remembers the order of use across restarts: eight bytes
// for each address. The file is only a hint. The containers' records say which addresses are in use.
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
	saved, _ := io.ReadAll(io.LimitReader(file, 8<<(32-subnet.Bits())))
	var stamps []uint64
	for b := range slices.Chunk(saved[:len(saved)&^7], 8) {
		stamps = append(stamps, binary.LittleEndian.Uint64(b))
	}
	a := &addresses{subnet: subnet, pool: wiring.NewPool(subnet, stamps), file: file}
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
func (a *addresses) take() (netip.Addr, error) {
	next, clean, err := a.pool.Next()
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
