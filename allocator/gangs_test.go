package allocator

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"mezzo/allocator/gang"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	"mezzo/internal/testenv"
)

// The promises of gangs are tested in master/core, together with tasks and lending. These tests are about their cost.

func withGangScheduler(t *testing.T, agents int, frameworks ...Framework) (*Allocator, *GangScheduler) {
	a := withAgents(t, agents, func(int) string { return "cpus:4;mem:1024" })
	for _, f := range frameworks {
		if err := a.AddFramework(f); err != nil {
			t.Fatal(err)
		}
	}
	return a, NewGangScheduler(a, noTasks{})
}

// noTasks is the Workload of an empty cluster.
type noTasks struct{ Workload }

func (noTasks) TasksOn(ids.AgentID) (_ resources.Resources, _ resources.Quantities) { return }

// quiet returns a framework that wants offers only for its gangs.
func quiet(id, account string) Framework {
	return Framework{ID: ids.FrameworkID(id), Account: account, Roles: []string{account}, Suppressed: []string{account}}
}

func gangs(n, ranks int, role, rank string) (list []gang.Request) {
	for i := range n {
		list = append(list, gang.Request{ID: fmt.Sprint(i), Role: role, Shape: gang.Shape{Count: ranks, Rank: quantities(rank)}})
	}
	return list
}

// TestNoGangsCostNothing compares a cycle through the GangScheduler with a direct one.
func TestNoGangsCostNothing(t *testing.T) {
	a, g := withGangScheduler(t, 100, Framework{ID: "f", Roles: []string{"f"}, Caps: CapBackfill})
	now := time.Unix(0, 0)
	g.Set(now, "f", gangs(1, 1000, "f", "cpus:1"))
	g.Allocate(now, nil, true)
	g.Set(now, "f", nil)
	now = now.Add(time.Hour)
	before := a.work
	direct := testing.AllocsPerRun(10, func() { a.Allocate(now, nil) })
	through := testing.AllocsPerRun(10, func() {
		now = now.Add(time.Hour)
		g.Allocate(now, nil, true)
	})
	if through > direct || a.work != before {
		t.Errorf("a cycle makes %v allocations instead of %v, and does %d units of work", through, direct, a.work-before)
	}
}

// costly is a constraint that allows all agents, and counts its calls.
type costly struct {
	onlyHost
	calls *int
}

func (c costly) Allows(*Agent) bool { *c.calls++; return true }
func (c costly) Work() int          { return 1_000_000 }

// TestCostlyGangsStarveNobody has an account with as many gangs as it may have, and a costly constraint. None of them fits.
func TestCostlyGangsStarveNobody(t *testing.T) {
	const agents = 2000
	a, g := withGangScheduler(t, agents, quiet("z", "honest"))
	now, calls := time.Unix(0, 0), 0
	for i := range 11 {
		f, list := quiet(fmt.Sprint(i), "hostile"), gangs(100, 10_000, "hostile", "cpus:1")
		f.Constraints = map[string]Constraint{"hostile": costly{calls: &calls}}
		err := errors.Join(a.AddFramework(f), g.Validate(f.ID, list))
		if errors.Is(err, errs.Invalid) != (i == 10) {
			t.Fatalf("the gangs of framework %d: got %v", i, err)
		}
		if err == nil {
			g.Set(now, f.ID, list)
		}
	}
	g.Set(now, "z", gangs(1, agents, "honest", "cpus:4"))
	offers, _ := g.Allocate(now, nil, true)
	if len(offers) != agents || slices.ContainsFunc(offers, func(o Offer) bool { return o.Framework != "z" }) {
		t.Errorf("got %d offers, want all agents for the honest gang", len(offers))
	}
	if limit := minPassWork + agents*passWorkOfAgent; a.work > limit || calls*1_000_000 > limit {
		t.Errorf("a round did %d units of work and %d tests of the constraint; the limit is %d units", a.work, calls, limit)
	}
	before := a.work
	if g.Allocate(now.Add(500*time.Millisecond), nil, true); a.work != before {
		t.Error("the next round followed without a pause")
	}
	if err := a.Check(); err != nil {
		t.Error(err)
	}
}

// TestOffersForGangsCount has 1000 frameworks of one account. Each wants a tiny part of each agent, where it has many reservations.
func TestOffersForGangsCount(t *testing.T) {
	testenv.Costly(t)
	const agents, reservations = 5, 1500
	total, _ := reservedToRoles(reservations, "")
	a, now := withAgents(t, agents, func(int) string { return total }), time.Unix(0, 0)
	g := NewGangScheduler(a, noTasks{})
	for i := range gang.MaxPerAccount {
		f, list := quiet(fmt.Sprint(i), "hostile"), gangs(1, agents, "hostile", "mem:0.001")
		list[0].MaxPerAgent = 1
		if err := errors.Join(a.AddFramework(f), g.Validate(f.ID, list)); err != nil {
			t.Fatal(err)
		}
		g.Set(now, f.ID, list)
	}
	if offers, _ := g.Allocate(now, nil, true); len(offers) == 0 || len(offers)*reservations*clientWork > maxWork {
		t.Errorf("one round has made %d offers, and has counted %d units of work", len(offers), a.work)
	}
}
