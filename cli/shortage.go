package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"mezzo/api/condition"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/resources"
)

const noAgent = "no agent is registered: `sudo mezzo token agent` on a master prints the command that adds one"

// shortage explains to the user why a waiting task gets no offer with the wanted resources: no agent
// is available, none is large enough, or none has enough free. It checks each resource separately.
// If that reveals no cause, it returns a guess and false.
func shortage(want map[string]float64, role string, revocable bool, agents []*master.Response_GetAgents_Agent) (why string, known bool) {
	if len(agents) == 0 {
		return noAgent, true
	}
	sick := sickNote(agents)
	agents = slices.DeleteFunc(slices.Clone(agents), func(a *master.Response_GetAgents_Agent) bool {
		return !a.GetActive() || a.GetDeactivated()
	})
	if len(agents) == 0 {
		return "no agent is available for offers" + sick + ": `mezzo agents` shows their states", true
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
	if lacking, largest, host := firstLacking(want, agents, total); lacking != "" {
		return fmt.Sprintf("no agent fits %s: the largest is %s with %s", quantity(lacking, want), host, largest) + sick, true
	}
	if lacking, largest, host := firstLacking(want, agents, free); lacking != "" {
		return fmt.Sprintf("no agent has %s free: the most is %s on %s", quantity(lacking, want), largest, host) + sick, true
	}
	for i := range agents {
		if lacking, _, _ := firstLacking(want, agents[i:i+1], free); lacking == "" {
			return fmt.Sprintf("%s is free, but no offer has come yet; other frameworks may be served first", quantities(want)), false
		}
	}
	return fmt.Sprintf("no agent has %s free at the same time", quantities(want)), false
}

// sickNote returns a remark in parentheses that names a sick agent, or "" if there is none.
func sickNote(agents []*master.Response_GetAgents_Agent) string {
	var sick []string
	for _, a := range agents {
		if len(a.GetConditions()) > 0 {
			sick = append(sick, a.GetAgentInfo().GetHostname()+" reports "+condition.Types(a.GetConditions()))
		}
	}
	switch len(sick) {
	case 0:
		return ""
	case 1:
		return " (" + sick[0] + ")"
	}
	return fmt.Sprintf(" (%d agents are sick; %s)", len(sick), slices.Min(sick))
}

// firstLacking looks for a wanted resource of which no agent has enough; amountsOf says how much an
// agent has. It returns the first such name in alphabetical order, the largest amount on any agent
// as text, and that agent's host name. All results are empty if nothing is lacking.
func firstLacking(
	want map[string]float64, agents []*master.Response_GetAgents_Agent,
	amountsOf func(*master.Response_GetAgents_Agent) map[string]float64,
) (name, largest, host string) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		best := slices.MaxFunc(agents, func(a, b *master.Response_GetAgents_Agent) int {
			switch d := amountsOf(a)[name] - amountsOf(b)[name]; {
			case d < 0:
				return -1
			case d > 0:
				return 1
			}
			return 0
		})
		if have := amountsOf(best); have[name] < want[name] {
			return name, quantity(name, have), best.GetAgentInfo().GetHostname()
		}
	}
	return "", "", ""
}

// usable returns the resources in rs that a task with the given role can use. It excludes persistent
// volumes, and reservations other than those of the role and its ancestors. A revocable task uses
// only revocable CPUs. Its other resources, and all resources of other tasks, must be non-revocable.
func usable(rs []*v1.Resource, role string, revocable bool) []*v1.Resource {
	return slices.DeleteFunc(slices.Clone(rs), func(r *v1.Resource) bool {
		// The last entry of the reservation stack applies. Role is the legacy format.
		reserved := r.GetRole()
		if n := len(r.GetReservations()); n > 0 {
			reserved = r.GetReservations()[n-1].GetRole()
		}
		wantRevocable := revocable && r.GetName() == "cpus"
		reservedForOthers := reserved != "*" && reserved != "" && !resources.Within(role, reserved)
		return (r.Revocable != nil) != wantRevocable || r.Disk != nil || reservedForOthers
	})
}

// amounts returns the total amount in rs of each wanted resource. Only the keys of want matter.
func amounts(want map[string]float64, rs []*v1.Resource) map[string]float64 {
	m := make(map[string]float64, len(want))
	for name := range want {
		m[name] = sumScalar(rs, name)
	}
	return m
}

// quantity returns one amount of q as text, such as "cpus:0.5" or "mem:64MiB".
func quantity(name string, q map[string]float64) string {
	switch {
	case name == "cpus":
		return "cpus:" + cpus(q[name])
	case inMiB(name):
		return name + ":" + mib(q[name])
	}
	return name + ":" + amountText(name, q[name])
}

func quantities(q map[string]float64) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(q)) {
		parts = append(parts, quantity(name, q))
	}
	return strings.Join(parts, " ")
}
