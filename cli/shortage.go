package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

const noAgent = "no agent is registered: `sudo mezzo token agent` on a master prints the command that adds one"

// shortage returns why no offer satisfies want: there are no agents, none is large enough,
// or each has too little free. known is false if the agents are not the reason.
func shortage(want map[string]float64, role string, revocable bool, agents []*master.Response_GetAgents_Agent) (why string, known bool) {
	if len(agents) == 0 {
		return noAgent, true
	}
	agents = slices.DeleteFunc(slices.Clone(agents), func(a *master.Response_GetAgents_Agent) bool {
		return !a.GetActive() || a.GetDeactivated()
	})
	if len(agents) == 0 {
		return "no agent is available for offers: `mezzo agents` shows their states", true
	}
	total := func(a *master.Response_GetAgents_Agent) map[string]float64 {
		return amounts(want, usable(a.GetTotalResources(), role, revocable))
	}
	free := func(a *master.Response_GetAgents_Agent) map[string]float64 {
		left := total(a)
		for name, used := range amounts(want, usable(a.GetAllocatedResources(), role, revocable)) {
			left[name] -= used
		}
		return left
	}
	if lacking, most, host := scarcest(want, agents, total); lacking != "" {
		return fmt.Sprintf("no agent fits %s: the largest is %s with %s", quantity(lacking, want), host, most), true
	}
	if lacking, most, host := scarcest(want, agents, free); lacking != "" {
		return fmt.Sprintf("no agent has %s free: the most is %s on %s", quantity(lacking, want), most, host), true
	}
	return fmt.Sprintf("no agent has %s free at the same time, or other frameworks are served first", quantities(want)), false
}

// scarcest returns the first resource of which no agent has enough, and the agent that has
// the most of it; "" if there is no such resource.
func scarcest(
	want map[string]float64, agents []*master.Response_GetAgents_Agent,
	has func(*master.Response_GetAgents_Agent) map[string]float64,
) (name, most, host string) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		best := slices.MaxFunc(agents, func(a, b *master.Response_GetAgents_Agent) int {
			switch d := has(a)[name] - has(b)[name]; {
			case d < 0:
				return -1
			case d > 0:
				return 1
			}
			return 0
		})
		if have := has(best); have[name] < want[name] {
			return name, quantity(name, have), best.GetAgentInfo().GetHostname()
		}
	}
	return "", "", ""
}

// usable returns the resources that a task in role can use: no persistent volumes, nothing
// reserved for other roles, and revocable CPUs exactly if revocable is set.
func usable(rs []*v1.Resource, role string, revocable bool) []*v1.Resource {
	return slices.DeleteFunc(slices.Clone(rs), func(r *v1.Resource) bool {
		reserved := r.GetRole()
		if n := len(r.GetReservations()); n > 0 {
			reserved = r.GetReservations()[n-1].GetRole()
		}
		return (r.Revocable != nil) != (revocable && r.GetName() == "cpus") || r.Disk != nil ||
			reserved != "*" && reserved != "" && reserved != role
	})
}

// amounts returns how much of the resources in want rs contains.
func amounts(want map[string]float64, rs []*v1.Resource) map[string]float64 {
	m := make(map[string]float64, len(want))
	for name := range want {
		m[name] = scalar(rs, name)
	}
	return m
}

// quantity returns one amount of q as text, such as "cpus:0.5" or "mem:64MiB".
func quantity(name string, q map[string]float64) string {
	if name == "cpus" {
		return "cpus:" + cpus(q[name])
	}
	return name + ":" + mib(q[name])
}

func quantities(q map[string]float64) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(q)) {
		parts = append(parts, quantity(name, q))
	}
	return strings.Join(parts, " ")
}
