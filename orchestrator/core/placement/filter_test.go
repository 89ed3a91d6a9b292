package placement

import (
	"testing"

	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/stopfirst"
)

func TestSharedPort(t *testing.T) {
	version := func(p spec.Port) *state.Version { return &state.Version{LocalPorts: []spec.Port{p}} }
	dns := version(spec.Port{Published: 53, HostIP: "10.0.0.1"})
	for other, want := range map[spec.Port]int{
		{Published: 53, HostIP: "10.0.0.1"}: 53,
		{Published: 53, HostIP: "10.0.0.2"}: 0,
		{Published: 53}:                     53,
		{Published: 53, UDP: true}:          0,
		{Published: 54}:                     0,
	} {
		if a, b := stopfirst.SharedLocalPort(dns, version(other)), stopfirst.SharedLocalPort(version(other), dns); a != want || b != want {
			t.Errorf("%+v: got %d and %d, want %d", other, a, b, want)
		}
	}
}

// The attributes of an agent that is away are not known, so its tasks must not move for them.
func TestMisplaced(t *testing.T) {
	ssd := []spec.Constraint{{Field: "disk", Operator: spec.Equal, Value: "ssd"}}
	v := state.Draft(&spec.Service{Placement: spec.Placement{Constraints: ssd}})
	for is, want := range map[state.NodeState]bool{state.Active: true, state.Away: false} {
		if got := Misplaced(v, &state.Node{State: is}); got != want {
			t.Errorf("on an agent that is %s: got %t", is, got)
		}
	}
}

// The budget pays for the other members of a group, and for the tasks of an agent only if a filter looks at them.
func TestSteps(t *testing.T) {
	plain, limited := state.Draft(&spec.Service{}), state.Draft(&spec.Service{Placement: spec.Placement{MaxPerAgent: 1}})
	empty, busy := &state.Node{}, &state.Node{Tasks: map[*state.Task]bool{{}: true}}
	least := stepsOn(empty, plain, nil)
	if stepsOn(busy, plain, nil) != least || stepsOn(busy, limited, nil) <= least {
		t.Error("the tasks of an agent must count for a maximum per agent, and not otherwise")
	}
	if stepsOn(empty, plain, []*state.Service{{Current: plain}}) <= least {
		t.Error("the members of a group are free")
	}
}
