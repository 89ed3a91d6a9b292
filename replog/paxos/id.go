package paxos

import (
	"encoding/binary"
	"encoding/hex"
)

// ID identifies an ensemble, or a replica by its disk: a replica that starts with an empty disk has
// a new ID. The zero ID stands for none.
type ID [16]byte

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// familyBytes is the length of the first of the three parts of an ensemble's ID:
//
//	family      8 bytes  stays the same when `mezzo admin replog recover` makes a new ensemble from a replica
//	generation  2 bytes  grows by one with each such recovery
//	random      6 bytes  differs if two replicas of one ensemble are recovered separately
const familyBytes = 8

func (id ID) generation() uint16 { return binary.BigEndian.Uint16(id[familyBytes:]) }

// successor returns the ID of the ensemble that replaces this one. The argument supplies the random
// part.
func (id ID) successor(fresh ID) ID {
	copy(fresh[:], id[:familyBytes])
	binary.BigEndian.PutUint16(fresh[familyBytes:], id.generation()+1)
	return fresh
}

// Replaces reports whether this ensemble was made from old by Recover, perhaps in several steps.
func (id ID) Replaces(old ID) bool {
	// The first generation is random and the counter may wrap around, so compare the signed
	// difference.
	return [familyBytes]byte(id[:]) == [familyBytes]byte(old[:]) && int16(id.generation()-old.generation()) > 0
}

// Ballot numbers one attempt to lead; Raft calls it a term. The high bits are a round, the low bits
// the slot of the voter that proposes. Each slot belongs to one voter for the whole life of an
// ensemble, so no two voters ever use the same ballot. Higher ballots win. Zero stands for none.
type Ballot uint64

const slotBits = 16

// after returns the given slot's ballot in the round that follows b's.
func (b Ballot) after(slot uint16) Ballot {
	round := b>>slotBits + 1
	return round<<slotBits | Ballot(slot)
}
