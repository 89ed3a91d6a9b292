package core

import (
	"fmt"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/features"
	"mezzo/internal/sorted"
)

// This file has the agents' part in the cluster's release; see package master/upgrade.

// RaiseRelease stores that the cluster is at this release. The shell must know that all masters run it. The core answers with a Reply,
// which has the error of CheckAgentsUpgraded.
type RaiseRelease struct{}

func (RaiseRelease) apply(c *Core) {
	var err error
	if !c.saved.IsCurrent() {
		if err = c.CheckAgentsUpgraded(); err == nil {
			c.saved.RaiseRelease()
			c.trace(Info, "all masters and agents are upgraded")
		}
	}
	c.emit(Reply{Err: err})
}

// CheckAgentsUpgraded returns an error unless all agents are known to run this release. An agent that is away counts, because
// it would be refused when it returns from a reboot.
func (c *Core) CheckAgentsUpgraded() error {
	upgraded := map[string]bool{} // by host name
	for _, id := range sorted.Keys(c.agents) {
		a := c.agents[id]
		if features.IsBefore05(a.Release) {
			return fmt.Errorf("agent %s runs an earlier release", a.Info.GetHostname())
		}
		upgraded[a.Info.GetHostname()] = true
	}
	away := func(info *v1.AgentInfo) error {
		return fmt.Errorf("agent %s is not connected; start it, or let an admin remove it with `mezzo agents rm`", info.GetHostname())
	}
	if recovered := c.roster.Recovered(); len(recovered) > 0 {
		return away(c.roster.Get(recovered[0]).Info)
	}
	for _, a := range c.roster.Unreachable() {
		if !upgraded[a.Info.GetHostname()] { // Otherwise a new agent has replaced it.
			return away(a.Info)
		}
	}
	return nil
}

// checkRelease refuses an agent whose release is older than the cluster's.
//
// Errors: errs.Unsupported.
func (c *Core) checkRelease(name, release string) error {
	if features.IsBefore05(release) && c.saved.IsCurrent() {
		return fmt.Errorf("%s runs %.100q, but the cluster is at 0.5: upgrade that machine; its tasks run on meanwhile: %w",
			name, release, errs.Unsupported)
	}
	return nil
}
