package sim

import (
	"errors"
	"slices"

	"mezzo/agent/health"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/wire/condition"
)

// This file stands in for agent/health and agent/runner/fault.go. An agent notices a broken runtime when a launch fails. It notices
// the result of its health check program, and the end of both faults, within a second.

// sicken returns the operation that raises a counter of the hosts. It excuses a gang, which restarts for free if one rank can't start.
func sicken(counter func(*faults) *int) func(*world, arguments) {
	return func(w *world, a arguments) {
		w.gangs.excused = true
		onHosts(counter)(w, a)
	}
}

// checkHealth updates the agent's conditions from the faults of its machine.
func (a *agent) checkHealth() {
	a.setCondition(condition.CheckFailing, a.host.faults.checkFails > 0)
	if a.host.faults.runtimeBroken == 0 {
		a.setCondition(health.LaunchFailing, false)
	}
}

// setCondition adds or removes a condition, and reports a change.
func (a *agent) setCondition(name string, on bool) {
	is := func(c *condition.Condition) bool { return c.GetType() == name }
	if slices.ContainsFunc(a.conditions, is) == on {
		return
	}
	a.conditions = slices.DeleteFunc(slices.Clone(a.conditions), is)
	if on {
		a.conditions = append(a.conditions, &condition.Condition{Type: &name})
	}
	a.reportConditions()
}

// failsOnBrokenRuntime fails the launch, and returns true, if the machine's runtime is broken.
func (l launcher) failsOnBrokenRuntime() bool {
	if l.host.faults.runtimeBroken == 0 {
		return false
	}
	l.agent.setCondition(health.LaunchFailing, true)
	l.fail(reasons.With(reasons.AgentFault, errors.New("the runtime is broken")), nil)
	return true
}
