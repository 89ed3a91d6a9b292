package scheduler

import (
	"context"
	"slices"

	wire "mezzo/api/mesos/v1/scheduler"
)

// Suppress stops offers for roles, or for all roles of the framework if none is given.
//
// The roles stay suppressed in later subscriptions, even if the call fails. As in Mesos's driver,
// that applies to FrameworkInfo.Roles, but not to the single role of a framework without MULTI_ROLE.
func (c *Client) Suppress(ctx context.Context, roles ...string) error {
	c.rememberSuppressed(roles)
	return c.Call(ctx, &wire.Call{Type: wire.Call_SUPPRESS.Enum(), Suppress: &wire.Call_Suppress{Roles: roles}})
}

// Revive asks for offers again and removes all filters, for roles or, if none is given,
// for all roles of the framework. Later subscriptions don't suppress these roles, even if the call fails.
func (c *Client) Revive(ctx context.Context, roles ...string) error {
	c.forgetSuppressed(roles)
	return c.Call(ctx, reviveCall(roles))
}

func reviveCall(roles []string) *wire.Call {
	return &wire.Call{Type: wire.Call_REVIVE.Enum(), Revive: &wire.Call_Revive{Roles: roles}}
}

// rememberSuppressed adds roles, or all roles if there are none, to those that the next SUBSCRIBE suppresses.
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

// reviveMissed is called when SUBSCRIBED arrives; sent is the SUBSCRIBE that it answers. It sends
// REVIVE for the roles that the framework revived between the two. Those calls of Revive failed for
// lack of a subscription, so the roles would otherwise stay suppressed until the next one.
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
