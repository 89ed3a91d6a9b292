package paxos

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Limits of a membership.
const (
	MaxMembers = 15
	MaxAddr    = 255 // bytes of an address
)

// Member is a replica that counts for majorities: a voter.
type Member struct {
	ID   ID
	Slot uint16 // serial number, from 1 and never reused; as the low bits of this member's ballots, it makes them unique
	Addr string // host:port where other replicas reach it
}

// Membership is the set of voters. It is itself an entry of the log, and applies to the positions
// after that entry.
type Membership struct {
	Since   uint64   // position of the entry; 0 for the voters that the ensemble began with
	Slots   uint16   // highest slot given so far; it never decreases, so no slot is given twice
	Members []Member // ordered by slot
}

// Quorum returns how many voters make a majority.
func (m Membership) Quorum() int { return len(m.Members)/2 + 1 }

// Find returns the member with the given ID.
func (m Membership) Find(id ID) (Member, bool) {
	i := slices.IndexFunc(m.Members, func(n Member) bool { return n.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return m.Members[i], true
}

// At returns the member at the given address.
func (m Membership) At(addr string) (Member, bool) {
	i := slices.IndexFunc(m.Members, func(n Member) bool { return n.Addr == addr })
	if i < 0 {
		return Member{}, false
	}
	return m.Members[i], true
}

// with returns a copy of m with the replica added in a new slot.
func (m Membership) with(id ID, addr string) Membership {
	m.Slots++
	m.Members = append(slices.Clone(m.Members), Member{id, m.Slots, addr})
	return m
}

// without returns a copy of m with the given member removed.
func (m Membership) without(id ID) Membership {
	m.Members = slices.DeleteFunc(slices.Clone(m.Members), func(n Member) bool { return n.ID == id })
	return m
}

// withAddr returns a copy in which a member has a new address.
func (m Membership) withAddr(id ID, addr string) Membership {
	m.Members = slices.Clone(m.Members)
	for i := range m.Members {
		if m.Members[i].ID == id {
			m.Members[i].Addr = addr
		}
	}
	return m
}

// Encode serializes the membership for log entries and for a replica's state. Sizes are in bytes,
// and numbers are big-endian:
//
//	since 8 | slots 2 | for each member: ID 16 | slot 2 | length of the address 1 | address
func (m Membership) Encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, m.Since)
	b = binary.BigEndian.AppendUint16(b, m.Slots)
	for _, n := range m.Members {
		b = append(b, n.ID[:]...)
		b = binary.BigEndian.AppendUint16(b, n.Slot)
		b = append(b, byte(len(n.Addr)))
		b = append(b, n.Addr...)
	}
	return b
}

// ErrMalformed is wrapped by errors about invalid encodings and invalid settings.
var ErrMalformed = errors.New("malformed")

// ParseMembership decodes the result of Encode.
//
// Errors: ErrMalformed.
func ParseMembership(b []byte) (Membership, error) {
	const headerSize, memberSize = 10, 19 // memberSize covers a member's fixed part, which ends in the address length
	if len(b) < headerSize {
		return Membership{}, fmt.Errorf("membership of %d bytes is too short: %w", len(b), ErrMalformed)
	}
	m := Membership{Since: binary.BigEndian.Uint64(b), Slots: binary.BigEndian.Uint16(b[8:])}
	for b = b[headerSize:]; len(b) > 0; {
		if len(b) < memberSize || len(b) < memberSize+int(b[memberSize-1]) {
			return Membership{}, fmt.Errorf("membership ends within member %d: %w", len(m.Members), ErrMalformed)
		}
		end := memberSize + int(b[memberSize-1])
		m.Members = append(m.Members, Member{ID(b[:16]), binary.BigEndian.Uint16(b[16:]), string(b[memberSize:end])})
		b = b[end:]
	}
	return m, m.check()
}

// check returns an error unless IDs and slots are valid and unique, and members are ordered by slot.
func (m Membership) check() error {
	if len(m.Members) > MaxMembers {
		return fmt.Errorf("membership of %d is larger than %d: %w", len(m.Members), MaxMembers, ErrMalformed)
	}
	for i, n := range m.Members {
		ordered := i == 0 || m.Members[i-1].Slot < n.Slot
		if n.ID == (ID{}) || n.Slot == 0 || n.Slot > m.Slots || !ordered || n.Addr == "" {
			return fmt.Errorf("member %d (%v in slot %d of %d at %q) is invalid: %w",
				i, n.ID, n.Slot, m.Slots, n.Addr, ErrMalformed)
		}
		if other, _ := m.Find(n.ID); other.Slot != n.Slot { // an earlier member has the same ID
			return fmt.Errorf("duplicate member %v: %w", n.ID, ErrMalformed)
		}
	}
	return nil
}
