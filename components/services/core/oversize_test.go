package core

import (
	"slices"
	"testing"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources"
)

func TestOversized(t *testing.T) {
	agents := &master.Response_GetAgents{}
	project := submission("p", "automatic", "fits mem=8192", "huge mem=65536", "neither cpus=8 mem=8192").Project
	if got := Oversized(&project, agents); got != nil {
		t.Errorf("a cluster without agents gives %q", got)
	}
	for _, total := range []string{"cpus:2;mem:8192", "cpus:8;mem:1024"} {
		agents.Agents = append(agents.Agents, &master.Response_GetAgents_Agent{TotalResources: resources.MustParse(total).Proto()})
	}
	want := []string{
		"huge is larger than every agent, and will wait: it reserves 64GiB mem, and the largest agent has 8GiB mem",
		"neither is larger than every agent, and will wait: no agent has all that it reserves",
	}
	if got := Oversized(&project, agents); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
