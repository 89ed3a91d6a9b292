package paxos

import (
	"errors"
	"reflect"
	"testing"
)

// FuzzMembership checks that ParseMembership never panics, and that every membership it accepts
// survives a round trip through Encode.
func FuzzMembership(f *testing.F) {
	m := Membership{}.with(ID{1}, "a:5050").with(ID{2}, "b:5050")
	f.Add(m.Encode())
	f.Add(m.without(ID{1}).Encode())
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 7}) // a 10-byte header and one byte of a member
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := ParseMembership(b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error %v is not ErrMalformed", err)
			}
			return
		}
		again, err := ParseMembership(m.Encode())
		if err != nil || !reflect.DeepEqual(m, again) {
			t.Fatalf("round trip of %+v: got %+v, %v", m, again, err)
		}
	})
}

// TestMembershipRefuses checks that ParseMembership rejects truncated and invalid memberships. Each
// member needs an address, a unique ID and a unique slot, which is a serial number from 1 to Slots.
func TestMembershipRefuses(t *testing.T) {
	tooMany := Membership{}
	for i := range MaxMembers + 1 {
		tooMany = tooMany.with(ID{byte(i + 1)}, "a")
	}
	one := Membership{}.with(ID{1}, "a")
	for name, b := range map[string][]byte{
		"empty":      nil,
		"truncated":  one.Encode()[:20],
		"no address": Membership{Slots: 1, Members: []Member{{ID: ID{1}, Slot: 1, Addr: ""}}}.Encode(),
		"no id":      Membership{Slots: 1, Members: []Member{{ID: ID{}, Slot: 1, Addr: "a"}}}.Encode(),
		"slot 0":     Membership{Slots: 1, Members: []Member{{ID: ID{1}, Slot: 0, Addr: "a"}}}.Encode(),
		"slot twice": Membership{Slots: 1, Members: []Member{{ID: ID{1}, Slot: 1, Addr: "a"}, {ID: ID{2}, Slot: 1, Addr: "b"}}}.Encode(),
		"id twice":   one.with(ID{1}, "b").Encode(),
		"too many":   tooMany.Encode(),
	} {
		if m, err := ParseMembership(b); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: got %+v, %v; want ErrMalformed", name, m, err)
		}
	}
}
