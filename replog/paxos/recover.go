package paxos

import (
	"fmt"
	"slices"
)

// Recovery is the result of Recover. Saving State and Entries makes the replica the only voter.
type Recovery struct {
	State   State
	Entries []Entry    // ordered by position; all of them count as chosen from now on
	Before  Membership // the voters before the recovery
	// Complete is set if this disk has every entry that was ever acknowledged, because the other
	// voters could not decide without it.
	Complete bool
}

// Recover makes one replica the only voter of a new ensemble, which continues with the log that is
// on its disk. It is for an ensemble that has lost its majority for good.
//
// state.Chosen is the first position that the replica does not know to be chosen, and accepted lists
// the entries on its disk from there on. Recover keeps them, since any of them may have been
// acknowledged. self is the replica's ID; fresh supplies the random part of the new ensemble's ID.
//
// The other replicas may come back with their old disks. They can't interfere: they belong to the
// earlier ensemble, whose messages the new one ignores, and they stop taking part in anything once
// they hear of the new one.
//
// The replica must have been down for a full lease. Otherwise a leader of the old ensemble may
// still rely on this replica's lease.
//
// Errors: ErrUnknown if the disk is empty.
func Recover(self, fresh ID, state State, accepted []Entry) (Recovery, error) {
	if state.Ensemble == (ID{}) {
		return Recovery{}, fmt.Errorf("recover a replica that is empty: %w", ErrUnknown)
	}
	r := Recovery{State: state, Before: state.Members}
	// The disk is complete only if it lost nothing, the log has caught up with the entry that set the
	// voters (at position Since), and every quorum of those voters includes this replica.
	r.Complete = !state.Doubt && state.Chosen > state.Members.Since && neededBy(state.Members, self)
	r.State.Doubt = false
	r.State.Ensemble = state.Ensemble.successor(fresh)

	r.State.Lineage = "" // it may name seals that this disk lacks

	found, end := map[uint64]Entry{}, state.Chosen
	for _, e := range accepted {
		if e.Position >= state.Chosen {
			found[e.Position] = e
			end = max(end, e.Position+1)
		}
		r.State.Promised = max(r.State.Promised, e.Ballot)
	}
	found = withoutLeftovers(state.Lineage, byPosition(found))
	// A replica that was not a voter takes the next unused slot, the serial number that makes a
	// voter's ballots unique.
	me, ok := state.Members.Find(self)
	if !ok {
		me = Member{ID: self, Slot: state.Members.Slots + 1, Addr: UnknownAddr} // once it leads, it proposes its real address
	}
	// Rewrite the accepted entries at a new ballot, and fill the holes with Nops.
	r.State.Promised = r.State.Promised.after(me.Slot)
	for p := state.Chosen; p < end; p++ {
		e, keep := found[p]
		switch e.Kind {
		case Truncate: // it counts as chosen now, so apply it
			if to, ok := ParseTruncate(e.Data); ok && to <= p {
				r.State.Begin = max(r.State.Begin, to)
			}
		case Members:
			// A change of voters becomes a Nop. But those voters may have chosen later entries, so the
			// disk is complete only if their quorums needed this replica too.
			m, err := ParseMembership(e.Data)
			r.Complete = r.Complete && err == nil && neededBy(m, self)
			keep = false
		case Nop, Data:
		}
		if !keep {
			e = Entry{Kind: Nop}
		}
		r.Entries = append(r.Entries, Entry{Position: p, Ballot: r.State.Promised, Kind: e.Kind, Data: e.Data})
	}
	// End the log with a membership that contains only this replica.
	m := Membership{Since: end, Slots: max(state.Members.Slots, me.Slot), Members: []Member{me}}
	r.Entries = append(r.Entries, Entry{Position: end, Ballot: r.State.Promised, Kind: Members, Data: m.Encode()})
	r.State.Members, r.State.Chosen = m, end+1
	return r, nil
}

// neededBy reports whether every quorum of m contains the given replica: it is a voter, and the
// other voters are too few for a quorum.
func neededBy(m Membership, id ID) bool {
	return slices.ContainsFunc(m.Members, func(n Member) bool { return n.ID == id }) && len(m.Members)-1 < m.Quorum()
}

// UnknownAddr stands for the address of a recovered replica that was not a member before.
const UnknownAddr = "unknown:0"
