package setup

import (
	"strings"
	"testing"
)

// TestReplicaProgress checks when `mezzo join` returns on master b: as soon as it votes, or can't get a vote.
func TestReplicaProgress(t *testing.T) {
	for _, row := range []struct {
		role             string
		end              uint64
		voters, learners string // as the leader a reports them; no voters: no leader
		want             string
	}{
		{"unreachable", 0, "a", "", "is starting"},
		{"empty", 0, "a", "", "must reach this one at b"},
		{"follows", 9, "", "", "electing a leader"},
		{"learns", 3, "a", "b", "copying the log"},
		{"learns", 9, "a", "b", ""},     // the second master
		{"learns", 9, "a c d", "b", ""}, // the fourth
		{"learns", 9, "a", "b c", "votes"},
		{"follows", 9, "a b", "c", "votes"},
		{"learns", 9, "a c", "b", "votes"},
		{"learns", 9, "a b c", "", "votes"}, // it has lost its disk, and its old replica still has the vote
		{"follows", 9, "a b", "", ""},
		{"follows", 9, "a b c", "d", ""},
	} {
		all := []Replica{{Addr: "b", Role: row.role, End: row.end}}
		if row.voters != "" {
			all = append(all, Replica{Addr: "a", Role: "leads", End: 9, Voters: strings.Fields(row.voters), Learners: strings.Fields(row.learners)})
		}
		p := replicaProgress{addr: "b"}
		if got := p.missing(all); !strings.Contains(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("%+v: got %q", row, got)
		}
	}
}

// TestLoneMasterHasMoved has a master whose log still names its old address.
func TestLoneMasterHasMoved(t *testing.T) {
	p := replicaProgress{addr: "new:5050"}
	missing := p.missing([]Replica{{Addr: p.addr, Role: "leads", Voters: []string{"old:5050"}}})
	if missing != "" || len(p.voters) != 1 || p.voters[0] != p.addr {
		t.Errorf("it lacks %q, and the voters are %q; want only its new address", missing, p.voters)
	}
}
