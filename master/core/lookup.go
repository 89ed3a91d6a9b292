package core

import (
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
)

// FrameworkInfo returns the description of a registered or completed framework, or nil if there is
// none with this ID. The caller must not modify it.
func (c *Core) FrameworkInfo(id ids.FrameworkID) *v1.FrameworkInfo {
	if f := c.frameworks.Get(id); f != nil {
		return f.Info
	}
	for completedID, f := range c.frameworks.Completed() {
		if completedID == id {
			return f.Info
		}
	}
	return nil
}

// AgentHostname returns the host name of a registered, recovered or unreachable agent, or "" if there
// is none with this ID.
func (c *Core) AgentHostname(id ids.AgentID) string { return c.roster.Get(id).Info.GetHostname() }
