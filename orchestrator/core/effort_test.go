package core

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// TestEachGroupGetsItsTurn checks that services which share volumes start, although the search for an earlier group takes all
// the effort of a Flush and finds no room. The core must then stop asking for offers.
func TestEachGroupGetsItsTurn(t *testing.T) {
	testenv.Costly(t)
	l := newLarge(1)
	l.keepOneAgent()
	sub := submission("p", append(numbered(300, "cpus=1"+manyVolumes()), "y volume=pair image=other", "z volume=pair")...)
	sub.Project.SetDefaults()
	must(l.Submit(l.now, sub, state.Author{}))
	for l.Flush(l.now); len(l.store.Wanting) < len(sub.Project.Services); l.Flush(l.now) {
		l.now = l.now.Add(time.Millisecond)
	}
	var started []string
	for revives, fx := 0, (effect.Effects{Revive: true}); fx.Revive; revives++ {
		if revives > 30 {
			t.Fatal("the core does not come to rest")
		}
		l.now = l.now.Add(time.Second)
		l.Handle(l.now, event.Offers{Offers: slices.Clone(l.offers)})
		fx = l.Flush(l.now)
		for _, a := range fx.Accept {
			for _, launch := range a.Launches {
				started = append(started, launch.Spec.Name)
			}
		}
	}
	if fmt.Sprint(started) != "[y z]" {
		t.Errorf("%v have started, want y and z", started)
	}
}

// submitChoosy submits a job or a gang with a costly pattern, which matches the host names that end with suffix.
func (l *large) submitChoosy(id, suffix string, terms api.Terms) {
	sub := &api.OneOffSubmission{ID: id, Terms: terms, Job: spec.OneOff{Name: id, Task: parseService("a cpus=1").Task}}
	sub.Job.Placement.Constraints = []spec.Constraint{{Field: spec.FieldHostname, Operator: spec.Like, Value: "(.*){10}" + suffix}}
	l.OneOffs().Submit(l.now, sub, must(l.OneOffs().Plan(sub)), state.Author{}, nil)
}

// TestEffortOfGangs checks that one Flush does not go through all agents for each gang, or for each job before a gang, and that
// later calls catch up. Meanwhile no gang may lose its request, and with it what the allocator has gathered.
func TestEffortOfGangs(t *testing.T) {
	l := newLarge(1)
	l.Handle(l.now, event.Offers{Offers: l.offers})
	l.Flush(l.now)
	var requests []effect.GangRequest
	least := 0 // how many requests each Flush must leave
	// flush reports whether the core wants another Flush at once.
	flush := func() bool {
		l.now = l.now.Add(time.Millisecond)
		fx := l.Flush(l.now)
		if fx.RequestGangs {
			requests = fx.Gangs
		}
		if l.store.Budget > 2*state.MaxSteps || len(requests) < least {
			t.Errorf("a Flush takes %d steps, and leaves %d requests", l.store.Budget, len(requests))
		}
		return !fx.Wake.IsZero() && fx.Wake.Sub(l.now) <= time.Millisecond
	}
	catchUp := func() (flushes int) {
		for flushes = 1; flush(); flushes++ {
			if flushes > 100 {
				t.Fatal("the core does not come to rest")
			}
		}
		return flushes
	}
	const gangs = 30
	for i := range gangs {
		l.submitChoosy(fmt.Sprint("gang", i), "999", api.Terms{Gang: 2})
	}
	round := catchUp()
	if round < 2 || len(requests) != gangs {
		t.Errorf("after %d flushes, there are %d requests", round, len(requests))
	}

	least = gangs
	hasFewerAgents := func(n int) bool {
		return slices.ContainsFunc(requests, func(r effect.GangRequest) bool { return len(r.Agents) < n })
	}
	for i := range round + 1 {
		id := fmt.Sprint("b", i, "-999")
		l.Handle(l.now, event.Offers{Offers: []*v1.Offer{{Id: &v1.OfferID{Value: &id}, AgentId: &v1.AgentID{Value: &id}, Hostname: &id}}})
		flush()
	}
	if hasFewerAgents(2) {
		t.Errorf("while agents keep joining, some gangs get no turn: %v", requests)
	}
	catchUp()
	if hasFewerAgents(round + 2) {
		t.Errorf("some requests lack new agents: %v", requests)
	}

	for i := range gangs {
		l.submitChoosy(fmt.Sprint("hopeless", i), fmt.Sprint("none", i), api.Terms{Priority: 2})
	}
	l.submitChoosy("urgent", "999", api.Terms{Priority: 1})
	catchUp()
	least = 0
	l.now = l.now.Add(state.UnplacedTime)
	flushes := catchUp()
	queued := l.OneOffs().List(l.now, "").Jobs
	if why := queued[len(queued)-1].WaitsFor; flushes < 2 || len(requests) > 0 || !strings.Contains(why, "after urgent") {
		t.Errorf("after %d flushes, there are %d requests, and the gangs wait for %q", flushes, len(requests), why)
	}
}
