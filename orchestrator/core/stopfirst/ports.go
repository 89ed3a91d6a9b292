package stopfirst

import (
	"slices"

	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// PortHolder returns a task of another service that must end before a task of v can start, and the port that both publish. That
// happens if a service is renamed, or hands a port over to another one. The task is nil if there is none.
//
// PortHolder returns only a task that is going to stop, so that no launch waits forever. If any other task has the port, the master
// refuses the launch, and its message names the holder.
func PortHolder(v *state.Version) (holder *state.Task, port int) {
	eachHolder(v, func(t *state.Task, number int) {
		if (holder == nil || t.ID < holder.ID) && willStop(t) {
			holder, port = t, number
		}
	})
	return holder, port
}

// willStop reports whether a task is going to stop. If its own update waits for the service that needs its port, Taker ends the wait.
func willStop(t *state.Task) bool {
	s := t.Service()
	isOutdatedReplica := t.Slot.Run == 0 && !t.Version.IsCurrent() // A job's run ends in its own time.
	awaitsUpdate := isOutdatedReplica && s.Rollout.InProgress()
	return t.Stopping || s.Removed || awaitsUpdate
}

// eachHolder calls f, in any order, for each task of the team's other services that has a port of v. It omits lost tasks, from
// which the master takes the port away.
func eachHolder(v *state.Version, f func(t *state.Task, port int)) {
	if !slices.ContainsFunc(v.Spec.Task.Ports, func(p spec.Port) bool { return p.Host == "" }) {
		return
	}
	s := v.Service()
	s.Store.EachService(func(other *state.Service) {
		for _, held := range other.Versions {
			if other == s || held.Tasks == 0 {
				continue
			}
			port := commonPort(v, held)
			if port == 0 {
				continue
			}
			for _, t := range other.AllTasks() {
				if t.Version == held && !t.Lost() {
					f(t, port)
				}
			}
		}
	})
}

// commonPort returns a port that both versions publish, at least one of them on all agents, or 0. Services may share a host name,
// and package placement keeps the ports of single agents apart.
func commonPort(a, b *state.Version) int {
	for _, p := range a.Spec.Task.Ports {
		for _, q := range b.Spec.Task.Ports {
			if p.Published == q.Published && p.UDP == q.UDP && p.Host == "" && q.Host == "" && (!p.Local || !q.Local) {
				return p.Published
			}
		}
	}
	return 0
}

// SharedLocalPort returns a port of the agent that both versions publish, or 0.
func SharedLocalPort(a, b *state.Version) int {
	for _, p := range a.LocalPorts {
		for _, q := range b.LocalPorts {
			sameAddress := p.HostIP == q.HostIP || p.HostIP == "" || q.HostIP == ""
			if p.Published == q.Published && p.UDP == q.UDP && sameAddress {
				return p.Published
			}
		}
	}
	return 0
}
