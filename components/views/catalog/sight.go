package catalog

import (
	"cmp"

	"mezzo/access"
	"mezzo/api/teams"
	api "mezzo/api/views"
)

// Sight decides what one caller may see, by the rules of the master's /state. It serves one request.
type Sight struct {
	// Work counts the rows that the answer has visited, as a measure of its cost.
	Work int

	policy  *access.Policy
	caller  access.Caller
	all     bool
	decided map[access.Need]bool
	mark    *byte // identifies this Sight in the catalog without keeping the map decided in memory; nil only if all is set
}

// NewSight returns the sight of c.
func NewSight(p *access.Policy, c access.Caller) *Sight {
	s := &Sight{policy: p, caller: c, all: true, mark: new(byte)}
	for _, a := range []access.Action{
		access.ViewFrameworks, access.ViewTasks, access.ViewExecutors, access.ViewRoles, access.GetQuotas, access.ViewServices, access.ViewFlags,
	} {
		s.all = s.all && p.AllowsAllObjects(c, a)
	}
	return s
}

// Policy returns the policy by which s decides.
func (s *Sight) Policy() *access.Policy { return s.policy }

// SeesAll reports whether nothing is hidden. All such callers get the same answers, except for their permissions.
func (s *Sight) SeesAll() bool { return s.all }

// SeesAllFiles reports whether the caller sees all, and may read all sandboxes. Such callers get the same links to logs.
func (s *Sight) SeesAllFiles() bool {
	return s.all && s.policy.AllowsAllObjects(s.caller, access.AccessSandboxes)
}

func (s *Sight) allows(a access.Action, value, owner string) bool {
	n := access.Need{Action: a, Object: access.Object{Value: value, Owner: owner}}
	allowed, known := s.decided[n]
	if !known {
		if s.decided == nil {
			s.decided = map[access.Need]bool{}
		}
		allowed = s.policy.Allows(s.caller, n)
		s.decided[n] = allowed
	}
	return allowed
}

func (s *Sight) seesFramework(f *framework) bool {
	return s.all || s.allows(access.ViewFrameworks, f.key.user, f.key.principal)
}

func (s *Sight) seesAccount(a *account) bool {
	if s.all {
		return true
	}
	if a.seenBy != s.mark {
		action := access.ViewTasks
		if a.executor {
			action = access.ViewExecutors
		}
		a.seenBy = s.mark
		a.seen = s.allows(access.ViewFrameworks, a.frameworkUser, a.principal) && s.allows(action, cmp.Or(a.user, a.frameworkUser), a.principal)
	}
	return a.seen
}

func (s *Sight) seesRole(role string) bool { return s.all || s.allows(access.ViewRoles, role, "") }

// seesReserved reports whether the caller sees what is reserved for role. "" stands for unreserved resources.
func (s *Sight) seesReserved(role string) bool { return role == "" || s.seesRole(role) }

func (s *Sight) seesQuota(role string) bool {
	return s.all || s.seesRole(role) && s.allows(access.GetQuotas, role, "")
}

func (s *Sight) seesServicesOf(team string) bool {
	return s.all || s.allows(access.ViewServices, team, teams.Principal(team))
}

// owns reports whether t belongs to the caller, or to one of its teams.
func (s *Sight) owns(t *task) bool {
	return t.account.principal == s.caller.Owner() || s.policy.Owns(s.caller, t.account.principal)
}

// permissions collects what a caller may do with an object.
type permissions []api.Permission

func (p *permissions) addIf(permission api.Permission, allowed bool) {
	if allowed {
		*p = append(*p, permission)
	}
}

// May returns what the caller may do with the services of a team, with a role, and with the agents on a host.
// An empty role or host stands for all of them.
func (s *Sight) May(team, role, host string) []api.Permission {
	p := permissions{}
	p.addIf(api.MayManageServices, team != "" && s.allows(access.ManageServices, team, teams.Principal(team)))
	return append(append(p, s.mayWithRole(role)...), s.mayWithHost(host)...)
}

func (s *Sight) mayWithRole(role string) []api.Permission {
	p := permissions{}
	p.addIf(api.MaySetQuota, s.allows(access.UpdateQuotas, role, ""))
	p.addIf(api.MaySetWeight, s.allows(access.UpdateWeights, role, ""))
	return p
}

func (s *Sight) mayWithHost(host string) []api.Permission {
	p := permissions{}
	p.addIf(api.MayDrain, s.allows(access.DrainAgents, host, ""))
	p.addIf(api.MayDeactivate, s.allows(access.DeactivateAgents, host, ""))
	p.addIf(api.MayReactivate, s.allows(access.ReactivateAgents, host, ""))
	return p
}

func (s *Sight) mayTeardown(f *framework) bool {
	return s.allows(access.TeardownFrameworks, f.key.principal, f.key.principal)
}

func (s *Sight) mayReadFiles(t *task) bool {
	return t.state != waiting && s.allows(access.AccessSandboxes, cmp.Or(t.account.user, t.account.frameworkUser), t.account.principal)
}

func (s *Sight) mayWithTask(t *task) []api.Permission {
	p, owner, user := permissions{}, t.account.principal, cmp.Or(t.account.user, t.account.frameworkUser)
	p.addIf(api.MayKill, !t.isEnded && t.state != waiting && s.mayTeardown(t.framework) ||
		t.state == waiting && !t.inService && s.allows(access.ManageServices, teams.Of(owner), owner))
	p.addIf(api.MayExec, taskStates[t.state] == api.TaskRunning &&
		s.allows(access.LaunchNestedSessionsUnderParent, user, owner) && s.allows(access.AttachContainersInput, user, owner))
	p.addIf(api.MayReadFiles, s.mayReadFiles(t))
	p.addIf(api.MayManageServices, t.inService && s.allows(access.ManageServices, teams.Of(owner), owner))
	return p
}
