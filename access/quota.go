package access

import (
	"fmt"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/grant"
	"mezzo/api/resources"
)

// CheckQuota returns an error if c would evade a quota by using a role. isLimited reports whether a role, or one above it,
// has a limit.
//
// A limit on a team binds its members to their teams' roles. A limit on the role of a framework's login binds that login to
// this role and to those of its teams. Only a rule that names the login gives it another role. Operators and admins can
// change quotas, so none binds them.
//
// Errors: errs.Forbidden; the text names the fix.
func (p *Policy) CheckQuota(c Caller, role string, isLimited func(role string) bool) error {
	if p.open || c.Level != Member && c.Level != Framework {
		return nil
	}
	own := p.teams.ByLogin[c.Principal]
	if slices.ContainsFunc(own, func(team string) bool { return resources.Within(role, team) }) {
		return nil
	}
	var binding string
	switch i := slices.IndexFunc(own, isLimited); {
	case i >= 0:
		binding = own[i]
	case c.Level == Framework && isLimited(c.Principal) && !resources.Within(role, c.Principal):
		binding = c.Principal
	default:
		return nil
	}
	number, allowed := p.rules.decide(c.Principal, RegisterFrameworks, role)
	if number > 0 && allowed && p.rules.lists[RegisterFrameworks][number-1].principals.typ == entitySome {
		return nil
	}
	word := grant.ShellWord(role)
	if role == resources.DefaultRole {
		word = "'*'"
	}
	return fmt.Errorf("%s may not use the role %.100q, because the quota of the role %s binds it: give the framework the role %s; "+
		"to allow both, an admin runs: mezzo acl allow %s %s %s: %w",
		c, role, binding, binding, grant.ShellWord(c.Principal), RegisterFrameworks, word, errs.Forbidden)
}
