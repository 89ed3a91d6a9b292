package core

import (
	"fmt"
	"time"

	"mezzo/api/errs"
	"mezzo/master/maintenance"
	"mezzo/master/roster"
)

// This file decides whether the sender of a Hello may use the agent ID that it claims. An agent may
// change its address, but a copy of its work_dir must not replace it. See
// docs/design/machines.md#an-agents-identity.

// contestTimeout is the time in which a connected agent must answer a ping, or lose its ID to a
// claim from another address.
const contestTimeout = 3 * time.Second

// checkClaim returns an error if the sender of h may not reregister as the known agent. If that agent
// is connected from another address, checkClaim pings it, so that the sender's next attempt can be
// decided: a machine that loses its address can't close its connections.
//
// Errors: errs.Conflict.
func (c *Core) checkClaim(h *hello, known roster.Agent) error {
	refuse := func(format string, args ...any) error {
		return fmt.Errorf("agent %s %s: %w", h.agentID(), fmt.Sprintf(format, args...), errs.Conflict)
	}
	isDown := func(host maintenance.Host) bool {
		m := c.schedule.Lookup(host)
		return m != nil && m.Down
	}
	knownHost := maintenance.NewHost(known.Info.GetHostname(), known.IP)
	hostChanged := knownHost.Name != "" && knownHost.Name != h.host().Name || known.IP != "" && known.IP != h.ip
	// After a restore, an agent has to join again if the backup lacks its authority. It then has a new machine ID.
	rejoined := c.start.restored && known.State != roster.Registered && !hostChanged && h.peerIP == known.IP
	switch generation := h.GetGeneration(); {
	case h.isFromOtherMachine(known) && !rejoined:
		return refuse("is on another machine; to begin as a new agent here, remove meta/identity.json from the work_dir")
	case generation == 0 && hostChanged:
		return refuse("is known at %v, and this work_dir may be a copy; "+
			"if it is the only one, run the agent once with --recover=moved", knownHost)
	case generation != 0 && generation < known.Generation:
		return refuse("was moved to %v, so this work_dir is out of date; to add an agent here, give it an empty work_dir", knownHost)
	case hostChanged && isDown(h.host()) && !isDown(knownHost):
		return refuse("can't move to %v, which is down for maintenance; stop that maintenance, or use another address", h.host())
	}
	a := c.agents[h.agentID()]
	if a == nil || !a.Connected || h.isFrom(a) {
		return nil
	}
	if a.contested.IsZero() {
		a.contested = c.now
		c.sendAgent(a, pingMessage(c.cfg.usageInterval(c.workload.Len())))
	}
	if c.now.Sub(a.contested) < contestTimeout {
		return refuse("is still connected from %s; if this lasts, two agents use copies of one work_dir, and you must stop one", a.Address)
	}
	return nil
}

// checkDiskIsFree refuses a new agent that has the disk of an agent at another address. Services would take the two for one machine,
// and could start on the older copy of their data. An agent with an ID is not checked, so that no copy can lock the original out.
//
// Errors: errs.Conflict.
func (c *Core) checkDiskIsFree(h *hello) error {
	disk := h.GetDisk().GetId()
	if disk == "" {
		return nil
	}
	holder := ""
	for _, a := range c.agents { // The order does not matter.
		if a.Disk.GetId() == disk && a.Address != h.address {
			holder = max(holder, a.Address)
		}
	}
	if holder == "" {
		return nil
	}
	return fmt.Errorf("this work_dir is a copy of that of the agent at %s; start with an empty work_dir, "+
		"or wait until that agent is unreachable if you have moved it: %w", holder, errs.Conflict)
}

// isFromOtherMachine reports whether the sender of h and the known agent have different machine IDs
// in their certificates. It returns false if either has no certificate.
func (h *hello) isFromOtherMachine(a roster.Agent) bool {
	return a.Machine != "" && h.machine != "" && a.Machine != h.machine
}

// isFrom reports whether h has the host name and address with which a is registered.
func (h *hello) isFrom(a *agent) bool { return h.host() == a.host() && h.address == a.Address }

// host returns the name of the sender's machine in maintenance schedules.
func (h *hello) host() maintenance.Host { return maintenance.NewHost(h.Agent.GetHostname(), h.ip) }
