package paxos

import (
	"encoding/binary"
	"slices"
	"testing"
)

// sealed returns l after terms that begin at the positions [low, high).
func sealed(l Lineage, low, high uint64) Lineage {
	for p := low; p < high; p++ {
		data := binary.BigEndian.AppendUint64(nil, p)
		l = l.with(sealOf(Entry{Position: p, Kind: Nop, Data: append(data, "seal"...)}))
	}
	return l
}

// replicaWith returns one of the configured replicas a and b. Unless state is empty, a is the only voter.
func replicaWith(addr string, state State) *Core {
	if state.Chosen > 0 {
		state.Ensemble, state.Begin, state.Members = ID{1}, 1, Membership{}.with(ID{'a'}, "a")
	}
	return must(New(Config{ID: ID{addr[0]}, Addr: addr, Peers: []string{"a", "b"}, Voters: 2}, state, nil))
}

// A replica without a vote gets no Accept until the leader has heard it, however many terms it lacks.
func TestLearnerAfterManyTerms(t *testing.T) {
	for name, state := range map[string]State{"empty": {}, "was away": {Chosen: 5, Lineage: sealed(origin, 2, 4)}} {
		t.Run(name, func(t *testing.T) {
			a := replicaWith("a", State{Chosen: 200, Promised: 200 << slotBits, Lineage: sealed(origin, 2, 2+2*maxSeals)})
			b := replicaWith("b", state)
			cores, served := map[string]*Core{"a": a, "b": b}, false
			a.Contend(true)
			for now := range uint64(4 * helloTicks) {
				a.Tick(now)
				b.Tick(now)
				for _, c := range slices.Repeat([]*Core{a, b}, 5) {
					r := c.Ready()
					if len(r.Parted) > 0 {
						t.Fatalf("%s refuses %v", c.cfg.Addr, r.Parted)
					}
					served = served || len(r.Serve) > 0
					for _, m := range append(r.Send, r.SendAfter...) {
						cores[m.To].Step(m)
					}
				}
			}
			if _, learns := a.Progress()["b"]; !learns || !served {
				t.Errorf("b is a learner: %v, and may fetch the log: %v", learns, served)
			}
		})
	}
}

// A replica has applied a seal under a release without lineages. A new leader learns only later that this seal is chosen.
func TestUnknownLineageAheadOfTheLeader(t *testing.T) {
	b := replicaWith("b", State{Chosen: 20})
	for _, m := range []Message{{Chosen: 9, Lineage: sealed("", 8, 9)}, {Chosen: 20, Lineage: sealed("", 8, 10)}} {
		m.Type, m.From, m.Addr, m.Ensemble, m.Ballot = Accept, ID{'a'}, "a", ID{1}, 20<<slotBits
		b.Step(m)
		if r := b.Ready(); len(r.Parted) > 0 {
			t.Fatalf("b refuses the leader at position %d", m.Chosen)
		}
	}
	if b.State().Lineage != sealed("", 8, 10) {
		t.Errorf("b has the lineage %q", b.State().Lineage)
	}
}

// Replica b has chosen positions up to 30, with a seal at 20. Replica a has only other seals.
func TestLineagesWithoutCommonSeal(t *testing.T) {
	for _, test := range []struct {
		what    string
		m       Message
		refused bool
	}{
		{"a leader from a disk older than all seals", Message{Type: Accept, Chosen: 15, Lineage: sealed("", 10, 11)}, true},
		{"a candidate from such a disk", Message{Type: PreVote, Chosen: 15, Lineage: sealed("", 10, 11)}, true},
		{"a follower that is about to adopt the lineage", Message{Type: Accepted, Chosen: 15, Lineage: sealed("", 10, 11)}, false},
		{"a candidate that has seen no seal", Message{Type: PreVote, Chosen: 15, Lineage: origin}, false},
		{"a leader that is many terms ahead", Message{Type: Accept, Chosen: 200, Lineage: sealed("", 100, 200)}, false},
		{"such a leader with a seal among b's entries", Message{Type: Accept, Chosen: 200, Lineage: sealed("", 25, 25+maxSeals)}, true},
	} {
		b := replicaWith("b", State{Chosen: 30, Lineage: sealed("", 20, 21)})
		m := test.m
		m.From, m.Addr, m.Ensemble = ID{'a'}, "a", ID{1}
		b.Step(m)
		if refused := len(b.Ready().Parted) > 0; refused != test.refused {
			t.Errorf("%s: refused is %v", test.what, refused)
		}
	}
}

// A replica that is killed must know from its disk what was chosen, or it can't notice that the others have lost it.
func TestChosenIsSavedWithEntries(t *testing.T) {
	b := replicaWith("b", State{Chosen: 1, Lineage: origin})
	for p := uint64(1); p < 4; p++ {
		b.Tick(p)
		b.Step(Message{
			Type: Accept, From: ID{'a'}, Addr: "a", Ensemble: ID{1}, Ballot: firstBallot, Chosen: p, Low: p,
			Entries: []Entry{{Position: p, Ballot: firstBallot, Kind: Data}},
		})
		if s := b.Ready().State; p > 1 && (s == nil || s.Chosen != p) {
			t.Errorf("entry %d is saved with the state %+v", p, s)
		}
	}
}
