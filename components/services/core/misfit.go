package core

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources"
	"mezzo/api/services/spec"
	"mezzo/components/services/placement"
	"mezzo/components/services/sizing"
)

// Misfits returns a warning for each service of a project whose replicas would not all find an agent even in an empty cluster.
// It is not a method of Core, because the core of a team's first project has not seen the agents yet.
func Misfits(project *spec.Project, agents *master.Response_GetAgents) (warnings []string) {
	var nodes []*node
	for _, a := range agents.GetAgents() {
		info := a.GetAgentInfo()
		facts := placement.NewAgent(info.GetId().GetValue(), info.GetHostname(), info.GetDomain(), info.GetAttributes())
		nodes = append(nodes, &node{Agent: facts, total: plain(a.GetTotalResources())})
	}
	for i := range project.Services {
		s := &project.Services[i]
		if len(nodes) == 0 || s.Replicas == 0 && !s.Global && s.Job == nil {
			continue
		}
		if why := whyMisfit(s, nodes); why != "" {
			warnings = append(warnings, s.Name+" "+why)
		}
	}
	return warnings
}

// whyMisfit returns the end of the warning about a service, or "" if it needs none. nodes is not empty.
func whyMisfit(s *spec.Service, nodes []*node) string {
	needs := needsOf(&version{spec: s}, sizing.Size{CPUMilli: s.Task.Size.CPUMilli, MemMB: s.Task.Size.MemMB})
	needs = slices.DeleteFunc(needs, func(q resources.Quantity) bool { return q.Amount == 0 }) // an automatic size shrinks to fit
	constraints := placement.Of(&s.Placement)
	var largest resources.Quantities
	var unmet string
	allowed, fitting := 0, 0
	for _, n := range nodes {
		if why := constraints.Unmet(&n.Agent); why != "" {
			unmet = cmp.Or(unmet, why)
			continue
		}
		allowed++
		largest = largest.Max(n.total)
		if n.total.Contains(needs) {
			fitting++
		}
	}
	switch limit := s.Placement.MaxPerAgent; {
	case allowed == 0:
		return fmt.Sprintf("fits no agent, and will wait: none meets its constraints; %s fails %s", nodes[0].Host, unmet)
	case fitting > 0 && limit > 0 && s.Job == nil && s.Replicas > limit*fitting:
		return fmt.Sprintf("has %d replicas, but the agents may run only %d, at most %d on each; the others will wait",
			s.Replicas, limit*fitting, limit)
	case fitting > 0 && s.Job == nil && s.Replicas > fitting && len(ownVolumes(s)) > 0:
		return fmt.Sprintf("has %d replicas with their own volumes, but fits only %d of the agents; those that share one stay there, "+
			"and fail together. `max_replicas_per_node: 1` makes them wait for more agents", s.Replicas, fitting)
	case fitting > 0:
		return ""
	}
	which, why := "agent", "no agent has all that it reserves"
	if allowed < len(nodes) {
		which = "agent that meets its constraints"
	}
	if short := needs.Minus(largest); len(short) > 0 {
		name := short[0].Name
		why = "it reserves " + amountText(name, needs.Get(name)) + ", and the largest agent has " + amountText(name, largest.Get(name))
	}
	return fmt.Sprintf("is larger than every %s, and will wait: %s", which, why)
}
