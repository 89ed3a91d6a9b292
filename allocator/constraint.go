package allocator

import "mezzo/allocator/internal/bitset"

// Constraint restricts the agents from which a framework receives offers in a role. Package
// master/constraint compiles the offer constraints that frameworks send.
type Constraint interface {
	// Key identifies the constraint. Constraints with equal keys must behave identically.
	Key() string
	// Rejects returns the reason not to offer the agent, or "" if it may be offered.
	Rejects(*Agent) string
}

// constraint pairs a Constraint with the clients that use it. Clients with equal constraints share
// one instance, so that it is evaluated only once per agent.
type constraint struct {
	Constraint
	clients bitset.Set // the clients' indexes; never empty
}

// setConstraint sets or, with nil, removes the constraint of a client.
func (a *Allocator) setConstraint(c *client, replacement Constraint) {
	if old := c.constraint; old != nil {
		if replacement != nil && old.Key() == replacement.Key() {
			return
		}
		old.clients.Remove(c.index)
		if old.clients.IsEmpty() {
			delete(a.constraints, old.Key())
			for _, ag := range a.agentList {
				delete(ag.constraintResults, old)
			}
		}
	}
	c.constraint = nil
	if replacement == nil {
		return
	}
	con := a.constraints[replacement.Key()]
	if con == nil {
		con = &constraint{Constraint: replacement}
		a.constraints[replacement.Key()] = con
	}
	con.clients.Add(c.index)
	c.constraint = con
}

// meets reports whether the constraint allows offers of this agent. The result is cached
// until the agent's description changes.
func (ag *agent) meets(con *constraint) bool {
	ok, known := ag.constraintResults[con]
	if !known {
		if ag.constraintResults == nil {
			ag.constraintResults = map[*constraint]bool{}
		}
		ok = con.Rejects(&ag.Agent) == ""
		ag.constraintResults[con] = ok
	}
	return ok
}

// constraintAllows reports whether the client's constraint, if it has one, allows the agent.
func (a *Allocator) constraintAllows(ag *agent, c *client) bool {
	return c.constraint == nil || a.meets(ag, c.constraint)
}
