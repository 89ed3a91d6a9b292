package framework

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1/scheduler"
	"mezzo/master/constraint"
)

// A registered framework may ask for roles that it may not use. It then gets its other roles, and the master keeps the whole
// description, so that it can explain the refusal, and add each role as soon as a rule allows it. Only the leader keeps that
// description, in memory. See docs/design/security.md#refused-roles.

// MaxRefused is the most refused roles that the master keeps for one framework.
const MaxRefused = 100

// Refusal is a role that a framework may not use.
type Refusal struct {
	Role string
	Why  string // names the rule that would allow it, if there is one
}

// refuses reports whether a role is one of d.Refused.
func (d Description) refuses(role string) bool {
	return slices.ContainsFunc(d.Refused, func(r Refusal) bool { return r.Role == role })
}

// IsAllRefused reports whether d has refused roles, and no others.
func (d Description) IsAllRefused() bool {
	return len(d.Refused) > 0 && len(d.Refused) == len(rolesOf(d.Info))
}

// granted returns the description that f has after it has asked for d. That is d without its refused roles. If no role would be
// left, f keeps its current description.
func (f *Member) granted(d Description) Description {
	switch {
	case len(d.Refused) == 0:
		return d
	case d.IsAllRefused():
		return Description{Info: f.Info, Suppressed: f.Suppressed, Constraints: f.Constraints, Compiled: f.compiled}
	}
	rest := Description{
		Info: proto.CloneOf(d.Info), Suppressed: slices.DeleteFunc(slices.Clone(d.Suppressed), d.refuses), Compiled: maps.Clone(d.Compiled),
	}
	rest.Info.Roles = slices.DeleteFunc(rest.Info.Roles, d.refuses)
	maps.DeleteFunc(rest.Compiled, func(role string, _ *constraint.Constraint) bool { return d.refuses(role) })
	if d.Constraints != nil {
		rest.Constraints = &scheduler.OfferConstraints{RoleConstraints: maps.Clone(d.Constraints.GetRoleConstraints())}
		for _, r := range d.Refused {
			delete(rest.Constraints.RoleConstraints, r.Role)
		}
	}
	return rest
}

// costAfter returns the cost of f after it has asked for d. The account also pays for refused roles, so that the master can add
// them later without checking a limit.
func (f *Member) costAfter(d Description) cost {
	c := costOf(f.granted(d))
	if len(d.Refused) == 0 {
		return c
	}
	wanted := costOf(d)
	c.roles = max(c.roles, wanted.roles)
	c.bytes += wanted.bytes
	for _, r := range d.Refused {
		c.bytes += int64(len(r.Why))
	}
	return c
}

// WaitsFor reports whether f lacks a role because it is refused. f may still have a refused role: if its rule was removed, and
// an update has only refused roles, f keeps its current roles.
func (f *Member) WaitsFor(role string) bool {
	return f.Wanted.refuses(role) && !slices.Contains(f.Roles(), role)
}

// WithoutRefused returns a copy of roles that lacks the roles that f is waiting for.
func (f *Member) WithoutRefused(roles []string) []string {
	return slices.DeleteFunc(slices.Clone(roles), f.WaitsFor)
}

// SuppressWanted is Suppress for f.Wanted, so that a refused role starts as the framework has last asked.
func (f *Member) SuppressWanted(roles []string, on bool) {
	if len(f.Wanted.Refused) == 0 {
		return
	}
	all := rolesOf(f.Wanted.Info)
	named, was := setOf(roles), setOf(f.Wanted.Suppressed)
	f.Wanted.Suppressed = slices.DeleteFunc(slices.Clone(all), func(role string) bool {
		if len(roles) == 0 || named[role] {
			return !on
		}
		return !was[role]
	})
}
