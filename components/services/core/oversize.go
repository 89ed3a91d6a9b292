package core

import (
	"fmt"
	"slices"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources"
	"mezzo/api/services/spec"
	"mezzo/components/services/sizing"
)

// Oversized returns a warning for each service of a project that reserves more than any of the agents has. It is
// no method of Core, because the core of a team's first project has not seen the agents yet.
func Oversized(project *spec.Project, agents *master.Response_GetAgents) (warnings []string) {
	var totals []resources.Quantities
	var largest resources.Quantities
	for _, a := range agents.GetAgents() {
		total := plain(a.GetTotalResources())
		totals = append(totals, total)
		largest = largest.Max(total)
	}
	for i := range project.Services {
		s := &project.Services[i]
		needs := needsOf(&version{spec: s}, sizing.Size{CPUMilli: s.Task.Size.CPUMilli, MemMB: s.Task.Size.MemMB})
		needs = slices.DeleteFunc(needs, func(q resources.Quantity) bool { return q.Amount == 0 }) // an automatic size shrinks to fit
		if len(totals) == 0 || slices.ContainsFunc(totals, func(total resources.Quantities) bool { return total.Contains(needs) }) {
			continue
		}
		why := "no agent has all that it reserves"
		if short := needs.Minus(largest); len(short) > 0 {
			name := short[0].Name
			why = "it reserves " + amountText(name, needs.Get(name)) + ", and the largest agent has " + amountText(name, largest.Get(name))
		}
		warnings = append(warnings, fmt.Sprintf("%s is larger than every agent, and will wait: %s", s.Name, why))
	}
	return warnings
}
