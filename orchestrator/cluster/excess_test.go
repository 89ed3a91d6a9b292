package cluster

import (
	"testing"

	"mezzo/api/mezzo/volumes"
)

// TestExcessReachesItsTeam checks an agent that stores a team's snapshots, but none of its volumes.
func TestExcessReachesItsTeam(t *testing.T) {
	s, a := newInventories(t.Context(), nil, nil), &agentInventory{place: volumes.Place{Agent: "b"}}
	s.agents["b"] = a
	var seen SeenInventories
	for _, excess := range []map[string]volumes.Excess{{"shop": {Bytes: 4}}, {"shop": {Bytes: 2}}, nil} {
		s.store(a, volumes.Inventory{Revision: 2, Excess: excess})
		if news, _ := s.news("shop", &seen); len(news) != 1 || news[0].Excess != excess["shop"] || len(s.teams()) > 0 {
			t.Errorf("for %v, the team gets %v, and the teams with volumes are %v", excess, news, s.teams())
		}
	}
}
