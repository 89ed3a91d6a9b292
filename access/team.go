package access

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/grant"
)

// Teams describes the teams of a cluster and their members. It is immutable.
//
// The zero value is that of a cluster without certificates, which stores no teams. Every valid name is a team there, as
// every name is a role, and every login but those of frameworks is a member.
type Teams struct {
	Names   []string            // sorted, with teams.Default; nil if the cluster stores no teams
	ByLogin map[string][]string // the sorted teams of each login that has some
	// Closed is true if the server requires a login for anything. Anonymous callers are then in no team.
	Closed bool
}

// WithTeams returns a policy with the rules of p, for a cluster with these teams.
func (p *Policy) WithTeams(t Teams) *Policy {
	next := *p
	next.teams = t
	return &next
}

// Services returns the Object that represents the services of a team's principal in authorization checks.
func Services(principal string) Object {
	return Object{Value: cmp.Or(teams.Of(principal), principal), Owner: principal}
}

// OnTeam returns the permission for an action on the services of a team.
func OnTeam(a Action, team string) Need {
	return Need{Action: a, Object: Services(teams.Principal(team))}
}

// HasTeam reports whether the cluster has stored a team.
func (p *Policy) HasTeam(team string) bool {
	_, found := slices.BinarySearch(p.teams.Names, team)
	return found
}

// IsMember reports whether c is a member of a team. Trusted users of the machine, and the callers without a level that
// only an open cluster has, are members of the default team.
func (p *Policy) IsMember(c Caller, team string) bool {
	switch {
	case team == "" || c.Container != nil || c.Owner() == "" && p.teams.Closed:
		return false
	case p.teams.Names == nil:
		return c.Level != Framework
	case team == teams.Default && (c.isTrusted() || c.Level == ""):
		return true
	}
	return slices.Contains(p.teams.ByLogin[c.Principal], team)
}

// Owns reports whether the things of a principal count as c's own: it is c's, or that of a team that c is a member of.
// A login with the level Member has only the latter.
func (p *Policy) Owns(c Caller, principal string) bool {
	return p.IsMember(c, teams.Of(principal)) || principal != "" && principal == c.Principal && c.Level != Member
}

// ownsRole reports whether a role is that of one of c's teams, or one of those that a framework's login has.
func (p *Policy) ownsRole(c Caller, role string) bool {
	if p.HasTeam(role) || c.Level != Framework {
		return p.IsMember(c, role) && teams.CheckName(role) == nil
	}
	return role == "*" || c.Principal != "" && (role == c.Principal || strings.HasPrefix(role, c.Principal+"/"))
}

// AllTeams returns the teams that the cluster has stored, sorted, or only the default team if it stores none.
func (p *Policy) AllTeams() []string {
	if p.teams.Names == nil {
		return []string{teams.Default}
	}
	return slices.Clone(p.teams.Names)
}

// TeamsOf returns those of AllTeams that c is a member of.
func (p *Policy) TeamsOf(c Caller) []string {
	return slices.DeleteFunc(p.AllTeams(), func(team string) bool { return !p.IsMember(c, team) })
}

// KnowsTeam reports whether a team exists, and c may know that.
func (p *Policy) KnowsTeam(c Caller, team string) bool {
	return (p.teams.Names == nil || p.HasTeam(team)) &&
		(p.IsMember(c, team) || p.Allows(c, OnTeam(ViewServices, team)) || p.Allows(c, OnTeam(ManageServices, team)))
}

// Team returns the team that a request of c is about. named is the one that the request names, or "". The default is
// c's only team, or else teams.Default if c is in it. A framework's login has no default.
//
// Errors: errs.Invalid; errs.NotFound; errs.Forbidden, which does not reveal whether the team exists. Each names the fix.
func (p *Policy) Team(c Caller, named string) (string, error) {
	if named != "" {
		return named, p.checkTeam(c, named)
	}
	switch own := p.TeamsOf(c); {
	case len(own) == 1 && c.Level != Framework:
		return own[0], nil
	case c.Level == Admin || slices.Contains(own, teams.Default) && c.Level != Framework:
		return teams.Default, nil
	case len(own) > 0:
		return "", fmt.Errorf("choose one of your teams, %s, with --team or `mezzo team use`: %w", strings.Join(own, ", "), errs.Invalid)
	}
	return "", fmt.Errorf("%s is in no team; %s: %w", c, p.howToJoin(c, "TEAM"), errs.Forbidden)
}

func (p *Policy) checkTeam(c Caller, team string) error {
	if err := teams.CheckName(team); err != nil || p.KnowsTeam(c, team) {
		return err
	}
	if p.AllowsAllObjects(c, ViewServices) {
		return fmt.Errorf("there is no team %s; `mezzo team ls` lists them, and `mezzo team use` chooses one: %w", team, errs.NotFound)
	}
	if own := p.TeamsOf(c); len(own) > 0 { // the caller's context may remember a team that the caller has left
		return fmt.Errorf("%s is in no team named %s; `mezzo team use %s` switches to one of yours, or %s: %w",
			c, team, own[0], p.howToJoin(c, team), errs.Forbidden)
	}
	return fmt.Errorf("%s is in no team named %s, nor in any other; %s: %w", c, team, p.howToJoin(c, team), errs.Forbidden)
}

// howToJoin returns a clause that says how c becomes a member of a team.
func (p *Policy) howToJoin(c Caller, team string) string {
	switch {
	case c.Owner() == "":
		return "members log in with `mezzo login`"
	case p.teams.Names == nil:
		return `a member's entry in --credentials has "access": "member"`
	}
	return fmt.Sprintf("an admin adds a member with `mezzo team join %s %s`", team, grant.ShellWord(c.Owner()))
}

// Owner returns the principal whose secrets and uploads a request of c is about: that of its Team, or a framework's own.
//
// Errors: those of Team.
func (p *Policy) Owner(c Caller, named string) (string, error) {
	if named == "" && c.Level == Framework {
		return c.Principal, nil
	}
	team, err := p.Team(c, named)
	if err != nil {
		return "", err
	}
	return teams.Principal(team), nil
}

// decideForTeam decides for a team itself. It has its own things whatever the rules say, so that its services outlast
// each change of logins and rules. Only a rule gives it the secrets of others.
func (p *Policy) decideForTeam(d *Decision) {
	switch c, n := d.caller, d.need; {
	case n.Action == RunTasks || n.Action == UseHost || n.Action == PublishPorts:
		d.Allowed = true // The member who submitted a version had them, and each launch has that member's grant.
	case n.Action == RegisterFrameworks:
		d.Allowed = n.Object.Value == teams.Of(c.Principal)
	case n.Object.Owner == c.Principal:
		d.Allowed = memberGrants[n.Action] != noObjects
	case n.Action == UseSecrets, n.Action == PublishHosts:
		if number, allowed := p.rules.decide(c.Principal, n.Action, n.Object.Value); number > 0 {
			d.Allowed = allowed
			d.rule = p.rules.lists[n.Action][number-1].name
		}
	}
}

// Account returns the account that pays for the requests of c. named is the team that a request names, or "". A member's
// requests are charged to one of its teams, so adding members does not raise a team's limits. Any other login has its own account.
// So does a member of a cluster that stores no teams: all its teams share one account, which one member's requests would fill.
func (p *Policy) Account(c Caller, named string) string {
	switch own := p.teams.ByLogin[c.Principal]; {
	case c.Owner() == "" && p.teams.Closed:
		return ledger.Strangers
	case p.teams.Names == nil && p.teams.Closed && c.IsTeam():
		return ledger.AllTeams
	case c.Level != Member || len(own) == 0:
		return c.Owner()
	case slices.Contains(own, named):
		return teams.Principal(named)
	default:
		return teams.Principal(own[0])
	}
}
