package cluster

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

// TestListsShareWhatIsUnchanged decodes a series of answers. Each must be complete, and share with the last one what it can.
func TestListsShareWhatIsUnchanged(t *testing.T) {
	last := &agentList{}
	for _, step := range []struct {
		what, host, allocated  string
		gone                   []string
		sharesGone, sharesList bool
	}{
		{"the first answer", "a", "cpus:1", []string{"x", "y"}, false, false},
		{"a launch", "a", "cpus:2", []string{"x", "y"}, true, true},
		{"another agent", "b", "cpus:2", []string{"x", "y"}, true, false},
		{"other gone agents", "b", "cpus:2", []string{"y", "z"}, false, false},
		{"no gone agents", "b", "cpus:2", nil, false, false},
	} {
		agent := &master.Response_GetAgents_Agent{
			AgentInfo: &v1.AgentInfo{Hostname: &step.host}, Active: new(true), Version: new("1"),
			AllocatedResources: resources.MustParse(step.allocated).Proto(),
		}
		want := &master.Response_GetAgents{
			Agents: []*master.Response_GetAgents_Agent{agent}, ExpiredAgents: []*master.Response_GetAgents_ExpiredAgent{{Hostname: new("old")}},
		}
		for _, id := range step.gone {
			want.GoneAgents = append(want.GoneAgents, &v1.AgentID{Value: &id})
		}
		encoded, err := proto.Marshal(&master.Response{Type: master.Response_GET_AGENTS.Enum(), GetAgents: want})
		if err != nil {
			t.Fatal(err)
		}
		list, err := last.next(encoded)
		if agent.AllocatedResources = nil; err != nil || !proto.Equal(list.agents, want) {
			t.Fatalf("%s: got %v and the error %v, want %v", step.what, list, err, want)
		}
		sharesGone := slices.Equal(list.agents.GetGoneAgents(), last.agents.GetGoneAgents())
		if sharesList := list.agents == last.agents; sharesGone != step.sharesGone || sharesList != step.sharesList {
			t.Errorf("%s: it shares the gone agents: %v; the list: %v", step.what, sharesGone, sharesList)
		}
		last = list
	}
}
