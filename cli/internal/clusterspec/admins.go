package clusterspec

// An admin, here, is whoever can log in and has the permission manage_access, because that permission can restore all others.

import (
	"slices"

	"mezzo/access"
	"mezzo/api/mezzo/failure"
)

// moment is the cluster either before or after the plan.
type moment struct {
	account func(name string) Account
	rule    func(RuleKey) *Rule
}

// checkAdmins refuses a plan that leaves no admin, or that the caller could not finish. The order of the phases extends the result
// to each step.
func (p *planner) checkAdmins() {
	after := moment{p.accountAfter, p.ruleAfter}
	before := moment{
		account: func(name string) Account {
			if a := p.have.Accounts[name]; a != nil {
				return *a
			}
			return Account{}
		},
		rule: func(key RuleKey) *Rule { return p.have.Rules[key] },
	}
	const advice = "keep an account that can log in, has the access level admin, and is neither locked nor denied manage_access"
	me := p.have.Caller.Principal
	switch was, will := p.admins(before), p.admins(after); {
	case len(was) > 0 && len(will) == 0:
		p.refuse(p.lineOf(was), failure.Conflict, "this would lock the last admin out (%s): %s", abridged(was), advice)
	case len(will) == 0 && p.manages(before, "", access.Admin) && !p.manages(after, "", access.Admin):
		p.refuse(p.lineOf(nil), failure.Conflict, "this would lock out all admins who use single sign-on: %s", advice)
	case p.isCaller(me) && slices.Contains(was, me) && !slices.Contains(will, me):
		p.refuse(p.lineOf([]string{me}), failure.Conflict, "this would lock you out as an admin (%s): apply the file as root on a master, "+
			"or as an admin that it keeps: %s", me, abridged(will))
	}
}

// admins returns the names that are known to be admins. The identity provider may name others.
func (p *planner) admins(m moment) []string {
	names := slices.Concat(sortedKeys(p.have.Accounts), sortedKeys(p.want.Accounts), []string{p.have.Caller.Principal})
	for _, rules := range []map[RuleKey]*Rule{p.have.Rules, p.want.Rules} {
		for key := range rules {
			if key.Action == access.ManageAccess {
				names = append(names, key.Principal)
			}
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !p.isAdmin(m, name) })
}

func (p *planner) isAdmin(m moment, name string) bool {
	switch a := m.account(name); {
	case a.Locked:
		return false
	case a.Local:
		return (a.Secret != nil || a.Certificate) && p.manages(m, name, a.Level)
	case !maySignOn(name):
		return false
	case p.isCaller(name):
		return p.manages(m, name, access.Level(p.have.Caller.Access))
	}
	own := m.rule(RuleKey{Principal: name, Action: access.ManageAccess}) // the level of another person is not known
	return own != nil && own.Allow
}

// manages reports whether a principal with a level has manage_access. As on the masters, a rule for the principal decides first, then
// one for everyone, then those from --acls, and then the level.
func (p *planner) manages(m moment, name string, level access.Level) bool {
	for _, principal := range []string{name, access.Everyone} {
		if r := m.rule(RuleKey{Principal: principal, Action: access.ManageAccess}); r != nil {
			return r.Allow
		}
	}
	for _, r := range p.have.FileRules {
		if r.Action == string(access.ManageAccess) && r.Objects == nil && (r.Principals == nil || slices.Contains(r.Principals, name)) {
			return r.Allow
		}
	}
	return level.May(access.ManageAccess)
}

// lineOf returns the line of the file that most likely locks some admins out, or 0.
func (p *planner) lineOf(admins []string) int {
	for _, principal := range append(slices.Clone(admins), access.Everyone) {
		if r := p.want.Rules[RuleKey{Principal: principal, Action: access.ManageAccess}]; r != nil && !r.Allow {
			return r.Line
		}
	}
	for _, name := range admins {
		if a := p.want.Accounts[name]; a != nil {
			return a.Line
		}
	}
	return 0
}
