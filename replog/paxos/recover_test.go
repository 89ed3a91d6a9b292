package paxos

import (
	"errors"
	"testing"
)

// TestRecoverComplete checks that Recover makes a replica the only voter of a new ensemble, and that
// it sets Complete only if the replica's disk must contain every acknowledged entry.
//
// That requires a log that has caught up with the current membership, and a replica that is part of
// every quorum (one of at most two voters), both in that membership and in any pending one.
func TestRecoverComplete(t *testing.T) {
	a, b, c := ID{1}, ID{2}, ID{3}
	oldEnsemble, randomID := ID{8}, ID{9}
	// Memberships of one, two and three voters, each set by the entry at position 3. The test recovers replica a.
	one := Membership{Since: 3}.with(a, "a")
	two := one.with(b, "b")
	three := two.with(c, "c")
	members := func(p uint64, m Membership) Entry {
		return Entry{Position: p, Ballot: 5, Kind: Members, Data: m.Encode()}
	}
	for name, test := range map[string]struct {
		members  Membership
		chosen   uint64  // the replica knows that all positions below this one are chosen
		entries  []Entry // accepted, but not known to be chosen
		complete bool    // the expected Recovery.Complete
	}{
		"alone":                         {one, 9, nil, true},
		"one of two":                    {two, 9, []Entry{{Position: 9, Ballot: 5, Kind: Data}}, true},
		"one of three":                  {three, 9, nil, false},
		"not a member":                  {two.without(a), 9, nil, false},
		"membership newer than its log": {two, 3, nil, false},
		"second voter being added":      {one, 9, []Entry{members(9, two)}, true},
		"third voter being added":       {two, 9, []Entry{members(9, three)}, false},
		"replica being removed":         {two, 9, []Entry{members(9, two.without(a))}, false},
		"hole in the log":               {two, 9, []Entry{{Position: 11, Ballot: 5, Kind: Data}}, true},
	} {
		r, err := Recover(a, randomID, State{Ensemble: oldEnsemble, Begin: 1, Chosen: test.chosen, Members: test.members}, test.entries)
		if err != nil || r.Complete != test.complete {
			t.Errorf("%s: Complete = %v, error %v; want %v", name, r.Complete, err, test.complete)
		}
		m := r.State.Members
		if len(m.Members) != 1 || m.Members[0].ID != a || m.check() != nil {
			t.Errorf("%s: members are %+v, want only a", name, m)
		}
		if r.State.Chosen != m.Since+1 || !r.State.Ensemble.Replaces(oldEnsemble) {
			t.Errorf("%s: state is %+v, want a successor ensemble whose log ends with the new membership", name, r.State)
		}
		// The new entries continue the log without holes, all at the new ballot.
		for i, e := range r.Entries {
			if e.Position != test.chosen+uint64(i) || e.Ballot != r.State.Promised {
				t.Errorf("%s: entry %d is %+v", name, i, e)
			}
		}
	}
	if _, err := Recover(a, randomID, State{}, nil); !errors.Is(err, ErrUnknown) {
		t.Errorf("empty disk: got %v, want ErrUnknown", err)
	}
}
