package scheduler

import (
	"context"
	"slices"

	wire "mezzo/api/mesos/v1/scheduler"
)

// Suppress stops offers for the given roles, or for all roles of the framework if none is given.
//
// The roles stay suppressed in later subscriptions, even if the call fails. The exception, as in
// Mesos's driver, is a framework without MULTI_ROLE: its single role is suppressed only in the
// current subscription.
func (c *Client) Suppress(ctx context.Context, roles ...string) error {
	c.rememberSuppressed(roles)
	return c.Call(ctx, &wire.Call{Type: wire.Call_SUPPRESS.Enum(), Suppress: &wire.Call_Suppress{Roles: roles}})
}

// Revive resumes offers and removes all filters for the given roles, or for all roles of the
// framework if none is given. Later subscriptions don't suppress these roles, even if the call
// fails.
func (c *Client) Revive(ctx context.Context, roles ...string) error {
	c.forgetSuppressed(roles)
	return c.Call(ctx, reviveCall(roles))
}

func reviveCall(roles []string) *wire.Call {
	return &wire.Call{Type: wire.Call_REVIVE.Enum(), Revive: &wire.Call_Revive{Roles: roles}}
}

// rememberSuppressed marks the given roles as suppressed in c.subscribe, the next SUBSCRIBE call. An
// empty list means all roles.
func (c *Client) rememberSuppressed(roles []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.subscribe.GetFrameworkInfo().GetRoles()
	if unknown := without(roles, all); len(unknown) > 0 {
		return // the master ignores a SUPPRESS with an unknown role, but would refuse such a SUBSCRIBE
	}
	if len(roles) == 0 {
		roles = all
	}
	c.subscribe.SuppressedRoles = append(without(c.subscribe.GetSuppressedRoles(), roles), roles...)
}

// forgetSuppressed is the reverse of rememberSuppressed.
func (c *Client) forgetSuppressed(roles []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(roles) == 0 {
		roles = c.subscribe.GetSuppressedRoles()
	}
	c.subscribe.SuppressedRoles = without(c.subscribe.GetSuppressedRoles(), roles)
}

// reviveMissed sends REVIVE for the roles that the framework revived while the given SUBSCRIBE was
// in flight. It is called when SUBSCRIBED arrives. The framework's own calls failed for lack of a
// subscription, so the master still has those roles suppressed.
func (c *Client) reviveMissed(ctx context.Context, sent *wire.Call_Subscribe) {
	c.mu.Lock()
	roles := without(sent.GetSuppressedRoles(), c.subscribe.GetSuppressedRoles())
	c.mu.Unlock()
	if len(roles) == 0 {
		return
	}
	if err := c.Call(ctx, reviveCall(roles)); err != nil {
		c.log.Warn("can't revive offers after subscribing", "roles", roles, "err", err)
	}
}

// without returns a copy of roles that lacks the excluded ones.
func without(roles, excluded []string) []string {
	set := make(map[string]bool, len(excluded))
	for _, r := range excluded {
		set[r] = true
	}
	return slices.DeleteFunc(slices.Clone(roles), func(r string) bool { return set[r] })
}
