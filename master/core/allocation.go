package core

import (
	"mezzo/allocator"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/assert"
	"mezzo/master/workload"
	"mezzo/resources"
)

// This file tells the allocator about frameworks and agents.

// must asserts that the allocator knows the same frameworks and agents as the core.
func must(err error) { assert.That(err == nil, "allocator: %v", err) }

// addToAllocator adds agent a to the allocator, with the resources of its tasks and executors. These
// include the ones in news, which the agent has just reported.
//
// Errors: errs.Invalid if the agent has less than it says it uses.
func (c *Core) addToAllocator(a *agent, info *v1.AgentInfo, total resources.Resources, news workload.News) error {
	used, err := a.work.UsedBy(news)
	if err != nil {
		return err
	}
	if err := c.alloc.AddAgent(agentToAllocator(a.ID, info, total), used); err != nil {
		return err
	}
	c.applyDecisions(a, info.GetHostname())
	return nil
}

// agentToAllocator describes an agent as the allocator needs it.
func agentToAllocator(id ids.AgentID, info *v1.AgentInfo, total resources.Resources) allocator.Agent {
	domain := info.GetDomain().GetFaultDomain()
	return allocator.Agent{
		ID:         id,
		Total:      total,
		Hostname:   info.GetHostname(),
		Attributes: info.GetAttributes(),
		Region:     domain.GetRegion().GetName(),
		Zone:       domain.GetZone().GetName(),
	}
}
