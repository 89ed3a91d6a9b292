package allocator

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
)

// Framework is the caller's description of a framework, as passed to AddFramework and
// UpdateFramework.
type Framework struct {
	ID         ids.FrameworkID
	Account    string   // pays for its refusals, and for its part of a cycle
	Roles      []string // the roles that it is subscribed in
	Suppressed []string // those of Roles for which it wants no offers now
	// Groups are the nested groups that the framework belongs to, the outermost first: for example its
	// user. Within a role, a group competes like one framework, and its members compete for what it gets.
	Groups []string

	Caps Caps // the capabilities that decide what it may be offered
	// MinAllocatableResources replaces Config.MinAllocatableResources for the roles that are its keys.
	MinAllocatableResources map[string]resources.Alternatives
	// Constraints, keyed by role, limit the offers in that role to certain agents.
	Constraints map[string]Constraint
}

// framework is the allocator's state for a registered framework. It has one client per role.
type framework struct {
	Framework
	connected   bool               // only connected frameworks get offers
	clients     map[string]*client // by role: those in Roles, and those with allocations
	requests    []Request          // what it asked for with REQUEST and is still pending; never modified in place
	borrowsOnly bool               // see SetBorrowsOnly

	// bill is what its account has spent in the pass billPass; see budget.billOf.
	bill     *int
	billPass uint64
	// owesAnswers is set if its account had too many unanswered offers in that pass; see MaxUnanswered.
	owesAnswers bool
}

// validate returns errs.Invalid, with the reason, if the description contradicts itself.
func (f *Framework) validate() error {
	if f.ID == "" {
		return fmt.Errorf("id is empty: %w", errs.Invalid)
	}
	for _, r := range f.Roles {
		if err := resources.ValidateRole(r); err != nil {
			return err
		}
	}
	subscribed := setOf(f.Roles)
	for _, r := range f.Suppressed {
		if !subscribed[r] {
			return fmt.Errorf("suppressed role %q is not one of the framework's roles: %w", r, errs.Invalid)
		}
	}
	return nil
}

// sorterPath returns the framework's path in the sorter of each of its roles. Names are escaped, because
// they may contain slashes. A group's name begins with a space, which an escaped ID can't contain.
func (f *Framework) sorterPath() string {
	var path strings.Builder
	for _, g := range f.Groups {
		path.WriteString(" " + url.PathEscape(g) + "/")
	}
	return path.String() + url.PathEscape(string(f.ID))
}

// AddFramework adds a framework in the connected state. Any resources that AddAgent has already
// reported for the framework now start to count toward its share.
func (a *Allocator) AddFramework(f Framework) error {
	if err := f.validate(); err != nil {
		return fmt.Errorf("add framework %s: %w", f.ID, err)
	}
	if a.frameworks[f.ID] != nil {
		return fmt.Errorf("add framework %s: %w", f.ID, errs.Exists)
	}
	fw := &framework{connected: true, clients: map[string]*client{}}
	a.frameworks[f.ID] = fw
	a.update(fw, f)
	if a.agentsUsed[f.ID] > 0 { // the framework already has allocations
		for _, ag := range a.agentList {
			a.chargeAll(fw, ag.allocations[f.ID])
		}
	}
	return a.forward(func(r *Allocator) error { return r.AddFramework(f) })
}

// UpdateFramework replaces the description of a framework. Its refusals stay in force,
// except in roles that it left.
func (a *Allocator) UpdateFramework(f Framework) error {
	fw, err := a.framework(f.ID)
	if err != nil {
		return fmt.Errorf("update %w", err)
	}
	if err := f.validate(); err != nil {
		return fmt.Errorf("update framework %s: %w", f.ID, err)
	}
	a.update(fw, f)
	return a.forward(func(r *Allocator) error { return r.UpdateFramework(f) })
}

// RemoveFramework removes a framework and its refusals. Its resources stay allocated
// until they are released.
func (a *Allocator) RemoveFramework(id ids.FrameworkID) error {
	fw, err := a.framework(id)
	if err != nil {
		return fmt.Errorf("remove %w", err)
	}
	clients := fw.sortedClients()
	a.clearRefusals(clients...)
	for _, c := range clients {
		a.removeClient(c)
	}
	a.setPending(fw, nil) // drops its requests
	delete(a.frameworks, id)
	return a.forward(func(r *Allocator) error { return r.RemoveFramework(id) })
}

// SetConnected records whether a framework is connected. Only connected frameworks receive offers.
// Disconnecting clears the framework's refusals but keeps its allocations.
func (a *Allocator) SetConnected(id ids.FrameworkID, on bool) error {
	fw, err := a.framework(id)
	if err != nil {
		return fmt.Errorf("connect or disconnect %w", err)
	}
	fw.connected = on
	clients := fw.sortedClients()
	if !on {
		a.clearRefusals(clients...)
	}
	for _, c := range clients {
		a.updateActive(c)
	}
	return a.forward(func(r *Allocator) error { return r.SetConnected(id, on) })
}

// Suppress stops offers to a framework in some roles, or in all its roles if none is named.
// If on is false, it starts them again and clears the refusals in these roles, as REVIVE does.
func (a *Allocator) Suppress(id ids.FrameworkID, roles []string, on bool) error {
	fw, err := a.framework(id)
	if err != nil {
		return fmt.Errorf("suppress or revive %w", err)
	}
	subscribed, named := setOf(fw.Roles), setOf(roles)
	for _, r := range roles {
		if !subscribed[r] {
			return fmt.Errorf("suppress or revive framework %s: role %q: %w", id, r, errs.NotFound)
		}
	}
	clients := slices.DeleteFunc(fw.sortedClients(), func(c *client) bool { return !c.subscribed || len(named) > 0 && !named[c.role.path] })
	if !on {
		a.clearRefusals(clients...)
	}
	for _, c := range clients {
		c.suppressed = on
		if !on {
			c.declined, c.noBackfillUntil = nil, time.Time{}
		}
		a.updateActive(c)
	}
	if fw.Caps&CapRevocable == 0 {
		return nil // it has no roles in the second allocator
	}
	return a.forward(func(r *Allocator) error { return r.Suppress(id, roles, on) })
}

// update replaces the description of a framework, and adds and removes its clients to match.
func (a *Allocator) update(fw *framework, f Framework) {
	if a.revocable == nil && f.Caps&CapRevocable == 0 {
		f.Roles = nil
	}
	moved := !slices.Equal(fw.Groups, f.Groups)
	fw.Framework = f
	if moved {
		for _, c := range fw.sortedClients() {
			c.regroup(a.agentList)
		}
	}
	for _, r := range f.Roles {
		a.client(fw, r) // creates the client if the role is new
	}
	subscribed, suppressed := setOf(f.Roles), setOf(f.Suppressed)
	clients := fw.sortedClients()
	a.clearRefusals(slices.DeleteFunc(slices.Clone(clients), func(c *client) bool { return subscribed[c.role.path] })...)
	for _, c := range clients {
		c.subscribed, c.suppressed = subscribed[c.role.path], suppressed[c.role.path]
		c.minima = f.MinAllocatableResources[c.role.path]
		a.withoutMinima.Add(c.index)
		if c.minima != nil {
			a.withoutMinima.Remove(c.index)
		}
		a.setConstraint(c, f.Constraints[c.role.path])
		a.updateActive(c)
		a.removeIfUnused(c) // if the framework has left the role and has nothing allocated in it
	}
	a.eligibilityVersion++ // makes the next cycle reconsider every agent
}

// setOf returns the names as a set. A framework can send many thousand role names: searching
// a list for each of them would take minutes.
func setOf(names []string) map[string]bool {
	set := make(map[string]bool)
	for _, n := range names {
		set[n] = true
	}
	return set
}

// sortedClients returns the framework's clients sorted by role, so that iteration is deterministic.
func (f *framework) sortedClients() []*client {
	out := make([]*client, 0, len(f.clients))
	for _, role := range slices.Sorted(maps.Keys(f.clients)) {
		out = append(out, f.clients[role])
	}
	return out
}
