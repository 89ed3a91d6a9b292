package speccheck

import (
	"slices"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/grant"
)

// The CPU controller of cgroup v2 does not restrain real-time threads, so they can starve the agent and all other tasks. A
// process gets such a priority by the capability SYS_NICE, by an rlimit in its spec, or by an rlimit that it inherits from
// containerd.

// priorityRlimits lists the rlimits that stand in for SYS_NICE.
var priorityRlimits = []string{"RLIMIT_NICE", "RLIMIT_RTPRIO"}

// ConfinePriority keeps p, the first process of a container, from inheriting rlimits that g does not allow.
func ConfinePriority(g *grant.Grant, p *specs.Process) {
	if g.Allows(grant.Realtime) {
		return
	}
	for _, name := range priorityRlimits {
		if !slices.ContainsFunc(p.Rlimits, func(l specs.POSIXRlimit) bool { return l.Type == name }) {
			p.Rlimits = append(p.Rlimits, specs.POSIXRlimit{Type: name})
		}
	}
}

// priority checks that the container can't raise its priority. A privileged container has all capabilities.
func (c checker) priority() error {
	p := c.s.Process
	if p.Capabilities == nil || !p.NoNewPrivileges {
		return nil
	}
	if slices.Contains(held(p.Capabilities), "CAP_SYS_NICE") {
		return c.g.CheckHost(grant.Realtime, "it has the capability SYS_NICE")
	}
	for _, l := range p.Rlimits {
		if grant.RaisesPriority(l.Type, l.Hard) {
			return c.g.CheckHost(grant.Realtime, "it raises its "+l.Type)
		}
	}
	return nil
}
