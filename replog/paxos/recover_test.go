package paxos

import (
	"errors"
	"testing"
)

// TestRecoverComplete checks that Recover sets Complete only if no entry can have been acknowledged
// without the recovered replica, and that the replica becomes the only voter of a new ensemble.
func TestRecoverComplete(t *testing.T) {
	a, b, c := ID{1}, ID{2}, ID{3}
	one := Membership{Since: 3}.with(a, "a")
	two := one.with(b, "b")
	three := two.with(c, "c")
	members := func(p uint64, m Membership) Entry {
		return Entry{Position: p, Ballot: 5, Kind: Members, Data: m.Encode()}
	}
	for name, test := range map[string]struct {
		members  Membership
		chosen   uint64
		entries  []Entry
		complete bool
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
		r, err := Recover(a, ID{9}, State{Ensemble: ID{8}, Begin: 1, Chosen: test.chosen, Members: test.members}, test.entries)
		if err != nil || r.Complete != test.complete {
			t.Errorf("%s: complete %v, %v", name, r.Complete, err)
		}
		m := r.State.Members
		if len(m.Members) != 1 || m.Members[0].ID != a || m.check() != nil || r.State.Chosen != m.Since+1 || !r.State.Ensemble.Replaces(ID{8}) {
			t.Errorf("%s: state %+v", name, r.State)
		}
		for i, e := range r.Entries {
			if e.Position != test.chosen+uint64(i) || e.Ballot != r.State.Promised {
				t.Errorf("%s: entry %d is %+v", name, i, e)
			}
		}
	}
	if _, err := Recover(a, ID{9}, State{}, nil); !errors.Is(err, ErrUnknown) {
		t.Errorf("empty disk: got %v, want ErrUnknown", err)
	}
}
