package paxos

import "testing"

// FuzzStep checks that no message can make a replica panic, violate an invariant or move its state
// backwards. It decodes the input into a sequence of messages and feeds them to a voter that
// contends for leadership.
func FuzzStep(f *testing.F) {
	// Each byte is one field, in the order of the calls of next below. The first is the message type:
	// the seeds start with an Accept (7), a Prepare (5) and a Chosen (11).
	f.Add([]byte{7, 1, 1, 1, 1, 1, 0, 2, 1, 2, 9, 9, 9, 9, 9, 9})
	f.Add([]byte{5, 2, 1, 40, 0, 0, 0, 0, 0, 0, 6, 2, 1, 40, 1, 1, 1, 1, 1, 1})
	f.Add([]byte{11, 1, 200, 200, 200, 200, 200, 3, 2, 3, 3, 1, 1, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		m := Membership{}.with(ID{1}, "a").with(ID{2}, "b").with(ID{3}, "c")
		c, err := New(Config{ID: ID{1}, Addr: "a", Peers: []string{"a", "b", "c"}, WindowLength: 8, WindowBytes: 100},
			State{Ensemble: ID{9}, Begin: 1, Chosen: 1, Members: m}, nil)
		if err != nil {
			t.Fatal(err)
		}
		c.Contend(true)
		// next consumes one byte of the input and returns it as a field value.
		next := func() uint64 {
			if len(b) == 0 {
				return 0
			}
			v := uint64(b[0])
			b = b[1:]
			if v >= 200 {
				return 1 << (v - 192) // large values, from 1<<8 to 1<<63
			}
			return v
		}
		for now := uint64(1); len(b) > 0; now++ {
			// The ranges include the invalid type 0, and senders that are not members.
			msg := Message{
				Type: Type(next() % 13), From: ID{byte(next() % 5)}, Addr: []string{"a", "b", "c", "d"}[next()%4], To: "a", Ensemble: ID{9},
				Ballot: Ballot(next()), Chosen: next(), Low: next(), High: next(), Begin: next(), Stamp: next(), Voters: int(next() % 5),
			}
			for n := next() % 4; n > 0; n-- {
				e := Entry{Position: msg.Low + uint64(len(msg.Entries)), Ballot: msg.Ballot, Kind: Kind(next() % 5), Data: []byte("12345678")}
				// Occasionally make the entry inconsistent with its message; the 7 is arbitrary.
				if next() == 7 {
					e.Position, e.Ballot = next(), Ballot(next())
				}
				if e.Kind == Members {
					e.Data = m.with(ID{4}, "d").Encode()
				}
				msg.Entries = append(msg.Entries, e)
			}
			switch next() % 8 { // sometimes vary one of the remaining fields
			case 0:
				msg.Members = m.without(ID{2})
			case 1:
				msg.Ensemble = ID{}
			case 2:
				msg.Gap = true
			}
			before := c.State()
			c.Step(msg)
			c.Tick(now)
			if c.CanPropose() {
				c.Propose(Data, []byte("x"))
			}
			c.Check()     // panics if an invariant is violated
			for range 3 { // deliver the messages that the replica sends to itself, which may cause more
				r := c.Ready()
				for _, sent := range append(r.Send, r.SendAfter...) {
					if sent.To == "a" {
						c.Step(sent)
					}
				}
			}
			c.Check()
			if after := c.State(); after.Chosen < before.Chosen || after.Begin < before.Begin || after.Promised < before.Promised {
				t.Fatalf("state moved backwards from %+v to %+v after message %+v", before, after, msg)
			}
		}
	})
}
