package core

import (
	"fmt"
	"slices"

	"mezzo/allocator"
	"mezzo/api/errs"
	"mezzo/api/mesos/resources/shortage"
	"mezzo/master/framework"
)

// This file handles registered frameworks that ask for roles that they may not use; see framework.Member.Wanted.

// refuseRoles returns the roles for which check fails, and the first of those errors. It stops after framework.MaxRefused + 1.
func refuseRoles(roles []string, check func(role string) error) (refused []framework.Refusal, first error) {
	for _, role := range roles {
		err := check(role)
		if err == nil {
			continue
		}
		if first == nil {
			first = err
		}
		refused = append(refused, framework.Refusal{Role: role, Why: errs.Text(err)})
		if len(refused) > framework.MaxRefused {
			break
		}
	}
	return refused, first
}

// checkRole returns an error if the rules don't let the caller of ev use a role.
func (ev SchedulerCall) checkRole(role string) error {
	if ev.CheckRole == nil {
		return nil
	}
	return ev.CheckRole(role)
}

// roleCheck returns the function that decides whether the caller of ev may give f a role. f may keep a role that evades a quota,
// because a limit never ends a task.
func (c *Core) roleCheck(f *framework.Member, ev SchedulerCall) func(role string) error {
	has := setOf(f.Roles())
	return func(role string) error {
		if err := ev.checkRole(role); err != nil || has[role] {
			return err
		}
		if !c.policy.Allows(role) {
			return framework.UnlistedRole(role)
		}
		return c.checkQuota(ev, role)
	}
}

// describeSubscription returns the description in a SUBSCRIBE call, or the reason why its roles are refused. A registered framework
// may subscribe again if one of its roles is allowed, because it would otherwise lose control of the tasks in that role.
func (c *Core) describeSubscription(ev SchedulerCall) (framework.Description, error) {
	d := ev.describe(ev.Call.GetSubscribe())
	var refusal error
	d.Refused, refusal = refuseRoles(d.Roles(), ev.checkRole)
	isRegistered := c.frameworks.Get(d.ID()) != nil
	if isRegistered && !d.IsAllRefused() && len(d.Refused) <= framework.MaxRefused {
		return d, nil
	}
	return d, refusal
}

// updateFramework performs UPDATE_FRAMEWORK. If some roles are refused, it applies the rest of the call, and returns the refusal.
func (c *Core) updateFramework(f *framework.Member, ev SchedulerCall) error {
	d := ev.describe(ev.Call.GetUpdateFramework())
	var refusal error
	d.Refused, refusal = refuseRoles(d.Roles(), c.roleCheck(f, ev))
	if len(d.Refused) > framework.MaxRefused {
		return fmt.Errorf("the update has no effect, because more than %d roles are refused: %w", framework.MaxRefused, refusal)
	}
	if err := c.frameworks.CheckUpdate(f, d); err != nil {
		return err
	}
	c.redescribe(f, d)
	if refusal != nil {
		return fmt.Errorf("the master keeps this update, and adds each refused role once it is allowed: %w", refusal)
	}
	return nil
}

// redescribe applies a new description to a connected framework.
func (c *Core) redescribe(f *framework.Member, d framework.Description) {
	c.applyDescription(f, d)
	c.notifyFramework(f, false)
	c.cycle.RequestAll(c.now)
}

// reviewRoles gives a framework those of its refused roles that are now allowed, and reports whether some remain.
func (c *Core) reviewRoles(ev ReviewRoles) (remain bool) {
	f := c.frameworks.On(ev.Stream)
	if f == nil || len(f.Wanted.Refused) == 0 {
		return false
	}
	d := f.Wanted
	var roles []string
	for _, r := range d.Refused {
		roles = append(roles, r.Role)
	}
	d.Refused, _ = refuseRoles(roles, c.roleCheck(f, SchedulerCall{CheckRole: ev.CheckRole, CheckQuota: ev.CheckQuota}))
	if !slices.Equal(d.Refused, f.Wanted.Refused) {
		c.redescribe(f, d)
		c.trace(Info, "refused roles reviewed", "framework_id", string(f.ID), "allowed", fmt.Sprint(len(roles)-len(d.Refused)))
	}
	return len(d.Refused) > 0
}

// explainRefused returns a standing for each refused role of f that ev asks about.
func (c *Core) explainRefused(f *framework.Member, ev Explain) (standings []allocator.Explanation) {
	agents := len(c.agents)
	if ev.Agent != "" {
		agents = 1
	}
	for _, r := range f.Wanted.Refused {
		if (ev.Role == "" || ev.Role == r.Role) && f.WaitsFor(r.Role) {
			reason := allocator.Reason{Why: shortage.RoleRefused, Detail: r.Why, Agents: agents}
			standings = append(standings, allocator.Explanation{Role: r.Role, Reasons: []allocator.Reason{reason}})
		}
	}
	return standings
}
