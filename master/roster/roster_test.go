package roster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"pgregory.net/rapid"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/registry"
	"mezzo/master/roster"
)

// agentCount is the number of agents in the test. Their IDs are S0, S1 and so on.
const agentCount = 5

// model is a simple reference implementation of the roster.
type model struct {
	agents    map[ids.AgentID]*roster.Agent
	evictable map[roster.State][]ids.AgentID // unreachable and gone agents, the oldest first
}

// set moves an agent to a state and returns its entry. The limit applies to unreachable and to gone
// agents separately: if the move exceeds it, the oldest agent in that state is evicted.
func (m *model) set(limit int, id ids.AgentID, to roster.State) *roster.Agent {
	a := m.agents[id]
	if a == nil {
		a = &roster.Agent{}
		m.agents[id] = a
	}
	for state, list := range m.evictable {
		m.evictable[state] = slices.DeleteFunc(list, func(other ids.AgentID) bool { return other == id })
	}
	a.State = to
	switch to {
	case roster.Unknown:
		delete(m.agents, id)
	case roster.Unreachable, roster.Away, roster.Gone:
		m.evictable[to] = append(m.evictable[to], id)
		if list := m.evictable[to]; len(list) > limit {
			delete(m.agents, list[0])
			m.evictable[to] = list[1:]
		}
	}
	return a
}

// info returns an AgentInfo with only the fields that the roster keeps for an unreachable agent, so
// that the model need not trim it.
func info(id ids.AgentID) *v1.AgentInfo {
	return &v1.AgentInfo{Id: id.Proto(), Hostname: proto.String("host-" + string(id)), Port: proto.Int32(5051)}
}

// TestRoster applies random events to a Roster and to the model, and compares them after each step.
// The events include failovers, in which a new Roster is restored from the saved records.
func TestRoster(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(0, 2).Draw(t, "limit") // how many unreachable agents are remembered, and how many gone ones
		r, now := roster.New(limit), time.Unix(1000, 0)
		m := &model{agents: map[ids.AgentID]*roster.Agent{}, evictable: map[roster.State][]ids.AgentID{}}
		stored := map[string][]byte{} // the simulated registry
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			now = now.Add(time.Second)
			id := ids.AgentID(fmt.Sprint("S", rapid.IntRange(0, agentCount-1).Draw(t, "agent")))
			state := r.Get(id).State
			admitted := state == roster.Registered || state == roster.Recovered
			// An event that is not valid in the agent's state matches no case and is skipped.
			switch event := rapid.SampledFrom([]string{
				"register", "unreachable", "gone", "forget", "expire", "drain", "drained", "reactivate", "failover",
			}).Draw(t, "event"); {
			case event == "register" && state != roster.Gone:
				a := m.set(limit, id, roster.Registered)
				a.Info = info(id)
				if !admitted { // an admitted agent keeps the time of its first registration
					a.Since = now
				}
				if got := r.Register(now, id, info(id)); !got.Equal(a.Since) {
					t.Fatalf("%s registered at %v, want %v", id, got, a.Since)
				}
			case event == "unreachable" && admitted:
				a := m.set(limit, id, roster.Unreachable)
				a.Since = now
				r.MarkUnreachable(now, id)
			case event == "gone" && state != roster.Unknown:
				*m.set(limit, id, roster.Gone) = roster.Agent{State: roster.Gone, Since: now}
				r.MarkGone(now, id)
			case event == "forget":
				m.set(limit, id, roster.Unknown)
				r.Forget(id)
			case event == "expire":
				cutoff := now.Add(-5 * time.Second)
				for _, list := range m.evictable {
					for _, old := range slices.Clone(list) {
						if m.agents[old].Since.Before(cutoff) {
							m.set(limit, old, roster.Unknown)
						}
					}
				}
				r.ForgetBefore(cutoff)
			case event == "drain" && admitted:
				a := m.agents[id]
				a.Deactivated = true
				a.DrainStarted = now
				a.Drain = &v1.DrainInfo{State: v1.DrainState_DRAINING.Enum()}
				r.StartDrain(now, id, nil)
			case event == "drained" && m.agents[id] != nil && m.agents[id].Drain != nil:
				m.agents[id].Drain = &v1.DrainInfo{State: v1.DrainState_DRAINED.Enum()}
				r.SetDrainState(id, v1.DrainState_DRAINED)
			case event == "reactivate" && admitted:
				a := m.agents[id]
				a.Deactivated = false
				a.DrainStarted = time.Time{}
				a.Drain = nil
				r.Reactivate(id)
			case event == "failover":
				r = failover(t, r, stored, limit)
				for _, a := range m.agents {
					if a.State == roster.Registered {
						a.State = roster.Recovered
					}
				}
			}
			compare(t, r, m)
		}
	})
}

// failover saves r's pending changes in stored, and returns a new roster restored from stored alone.
func failover(t *rapid.T, r *roster.Roster, stored map[string][]byte, limit int) *roster.Roster {
	for _, c := range r.TakeChanges() {
		stored[c.Name] = c.Value
		if c.Value == nil {
			delete(stored, c.Name)
		}
	}
	if all := r.Records(); len(all) != len(stored) {
		t.Fatalf("%d records are stored, want %d", len(stored), len(all))
	}
	state := registry.NewState()
	for name, value := range stored {
		if err := state.Add(registry.Change{Name: name, Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	next := roster.New(limit)
	next.Restore(state.Agents)
	return next
}

// compare fails the test if the roster differs from the model.
func compare(t *rapid.T, r *roster.Roster, m *model) {
	recovered := 0
	for n := range agentCount {
		id := ids.AgentID(fmt.Sprint("S", n))
		want := roster.Agent{}
		if a := m.agents[id]; a != nil {
			want = *a
		}
		want.SilentSince = r.Get(id).SilentSince // it is not saved, and the core's tests check it
		if diff := cmp.Diff(want, r.Get(id), protocmp.Transform()); diff != "" {
			t.Fatalf("agent %s: %s", id, diff)
		}
		if want.State == roster.Recovered {
			recovered++
			if got := r.RecoveredAt(info(id)); got != id { // looks the agent up by host and port
				t.Fatalf("RecoveredAt = %q, want %q", got, id)
			}
		}
	}
	if len(r.Recovered()) != recovered || r.CountRecovered() != recovered {
		t.Fatalf("recovered: %v, want %d", r.Recovered(), recovered)
	}
	var unreachable []ids.AgentID
	for _, a := range r.Unreachable() {
		unreachable = append(unreachable, ids.AgentID(a.Info.GetId().GetValue()))
	}
	if !slices.Equal(unreachable, m.evictable[roster.Unreachable]) || r.CountUnreachable() != len(unreachable) {
		t.Fatalf("unreachable: %v, want %v", unreachable, m.evictable[roster.Unreachable])
	}
}

// TestAway checks that an agent stays away until its own machine registers, under whatever name.
func TestAway(t *testing.T) {
	r := roster.New(10)
	at := func(host string) *v1.AgentInfo { return &v1.AgentInfo{Hostname: &host} }
	r.Register(time.Time{}, "S1", at("a"))
	r.Bind("S1", "m1")
	r.StartDrain(time.Time{}, "S1", &v1.DrainConfig{})
	r.MarkAway(time.Time{}, "S1")
	r.ForgetAway(at("b"), "m2")
	if a := r.Get("S1"); a.State != roster.Away || a.Deactivated || len(r.Unreachable()) != 1 {
		t.Fatalf("got %+v, want an agent that is away, listed and not drained", a)
	}
	r.ForgetAway(at("renamed"), "m1")
	if left := r.Unreachable(); len(left) > 0 {
		t.Errorf("still listed: %v", left)
	}
}

// TestAwayKeepsName checks that no other machine takes the name of an agent that is away, unless that is revoked.
func TestAwayKeepsName(t *testing.T) {
	r := roster.New(10)
	info := &v1.AgentInfo{Hostname: new("a")}
	r.Register(time.Time{}, "S1", info)
	r.Bind("S1", "m1")
	r.MarkAway(time.Time{}, "S1")
	elsewhere := func(string) bool { return false }
	if r.CheckName("m2", info, elsewhere) == nil {
		t.Error("another machine may take the name")
	}
	if err := r.CheckName("m1", info, elsewhere); err != nil {
		t.Errorf("the agent may not return: %v", err)
	}
	r.Revoke("m1")
	if err := r.CheckName("m2", info, elsewhere); err != nil {
		t.Errorf("the name of a revoked machine was refused: %v", err)
	}
}

func TestLatestGone(t *testing.T) {
	r := roster.New(10)
	for _, id := range []ids.AgentID{"c", "b", "a"} {
		r.MarkGone(time.Unix(1000, 0), id)
	}
	r.MarkAway(time.Unix(1000, 0), "away")
	if got := r.LatestGone(2); !slices.Equal(got, []ids.AgentID{"b", "a"}) {
		t.Errorf("got %v, want b and a", got)
	}
	if first := r.LatestGone(2); &first[0] != &r.LatestGone(2)[0] {
		t.Error("two calls without a change have returned different slices")
	}
	r.MarkGone(time.Unix(1000, 0), "d")
	if got := r.LatestGone(2); !slices.Equal(got, []ids.AgentID{"a", "d"}) {
		t.Errorf("after another removal: got %v, want a and d", got)
	}
	r.Forget("d")
	if got := r.LatestGone(2); !slices.Equal(got, []ids.AgentID{"b", "a"}) {
		t.Errorf("after d is forgotten: got %v, want b and a", got)
	}
}
