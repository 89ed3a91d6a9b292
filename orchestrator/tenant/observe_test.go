package tenant

import (
	"testing"
	"time"

	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/core/event"
)

// TestOlderListOfAgents checks that a tenant keeps the agents that a request has read, whichever older list reaches it later.
// It still takes the rest of the observer's round.
func TestOlderListOfAgents(t *testing.T) {
	one, _ := tenantsWith(nil)
	// listOf returns a list that was requested later than all shorter ones.
	listOf := func(agents int) *cluster.Observation {
		useMaster(one.set, masterWithAgents{agents: agents})
		list, err := one.set.deps.Observer.ReadAgents(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return &cluster.Observation{Agents: list.Agents, Asked: time.Unix(int64(agents), 0)}
	}
	fromObserver := func(list *cluster.Observation) {
		list.Usage = &cluster.Measurement{}
		one.set.deps.Observer = fixedObserver{one.set.deps.Observer, list}
		one.observe()
		if one.seen.Usage != list.Usage {
			t.Errorf("the tenant has dropped the usage that came with a list of %d agents", len(list.Agents.GetAgents()))
		}
	}
	for _, step := range []struct {
		what       string
		deliver    func(*cluster.Observation)
		list, want int
	}{
		{"the observer's first round", fromObserver, 1, 1},
		{"a request", one.observeAgents, 3, 3},
		{"a round that began before the request", fromObserver, 2, 3},
		{"a request that began before it", one.observeAgents, 2, 3},
		{"the next round", fromObserver, 4, 4},
	} {
		step.deliver(listOf(step.list))
		if got := len(one.seen.Agents.GetAgents()); got != step.want {
			t.Errorf("after %s the tenant has %d agents, want %d", step.what, got, step.want)
		}
	}
}

// departureObserver reports that the last unread agent has left the list of agents.
type departureObserver struct {
	Observer
	list cluster.Observation
}

func (o departureObserver) InventoryNews(_ string, seen *cluster.SeenInventories) ([]event.Inventory, cluster.Observation) {
	seen.Unread = nil
	return nil, o.list
}

// TestUnreadAgentLeaves checks that the core learns of an agent's departure before that agent stops counting as unread. Otherwise
// the agent would seem to have reported no copies, and the core would forget the unclaimed copies that it stores.
func TestUnreadAgentLeaves(t *testing.T) {
	one, _ := tenantsWith(nil)
	listOf := func(agents int) *cluster.Observation {
		useMaster(one.set, masterWithAgents{agents: agents})
		list, err := one.set.deps.Observer.ReadAgents(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	both := listOf(2)
	one.observeAgents(both)
	one.seenCopies.Unread = map[string]bool{both.Agents.GetAgents()[1].GetAgentInfo().GetId().GetValue(): true}
	rest := listOf(1)
	one.set.deps.Observer = departureObserver{one.set.deps.Observer, *rest}
	one.observeInventories()
	if got := len(one.seen.Agents.GetAgents()); got != 1 {
		t.Errorf("the core still knows %d agents, want 1", got)
	}
}
