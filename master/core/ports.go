package core

import (
	"mezzo/allocator"
	"mezzo/api/resources"
)

// checkPorts returns an error if the caller's account would get more than its share of the agent's ports, or of another range
// or set, by using or reserving res. res must be part of acc.remaining.
//
// Errors: errs.Exhausted.
func (acc *acceptance) checkPorts(c *Core, res resources.Resources) error {
	if !allocator.HasPorts(res) {
		return nil
	}
	if acc.ports == nil {
		acc.ports = allocator.PortShareOf(c.alloc, acc.agent.ID, acc.framework.ID)
		if acc.ports == nil {
			return nil
		}
		acc.ports.Ignore(acc.remaining.Resources(), acc.framework.Info.GetPrincipal())
		for o := range acc.agent.offers.All() {
			acc.ports.Ignore(o.Resources, c.frameworks.Get(o.Framework).Info.GetPrincipal())
		}
	}
	return acc.ports.Check(res)
}

// checkLaunchPorts is checkPorts for a launch. A single task with a quarter of the agent's CPUs may have any ports of its offer,
// because some frameworks give a task their whole offer. Its role's share pays for that.
func (acc *acceptance) checkLaunchPorts(c *Core, l *launch) error {
	err := acc.checkPorts(c, l.need)
	if err == nil || len(l.used) != 1 || l.newExecutor && allocator.HasPorts(l.runsIn.Resources) {
		return err
	}
	if cpus := l.used[0].NonRevocable().Total("cpus"); cpus > 0 && 4*cpus >= acc.agent.Total.NonRevocable().Total("cpus") {
		return nil
	}
	return err
}
