package clusterspec

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
)

// Team describes a team. Cluster.Shares has its quota and its weight.
type Team struct {
	Line        int
	Members     map[string]int // the line of each, by name; a group's name is teams.GroupMember
	Preemptible bool           // as in services.QueueDefaults
	Webhooks    map[string]*Webhook

	lacksMembers bool // the file has no key members
}

// NewTeam returns a team that has only defaults.
func NewTeam() *Team { return &Team{Members: map[string]int{}, Webhooks: map[string]*Webhook{}} }

func (p *parser) teams(n *yaml.Node) {
	for _, e := range p.entries(n) {
		p.check(e.line, teams.CheckName(e.key))
		t := NewTeam()
		t.Line, t.lacksMembers = e.line, true
		p.c.Teams[e.key] = t
		keys := p.shareFields(e)
		keys["members"] = func(n *yaml.Node) {
			t.lacksMembers = false
			maps.Copy(t.Members, p.names(n))
		}
		keys["groups"] = func(n *yaml.Node) {
			for group, line := range p.names(n) {
				t.Members[teams.GroupMember(group)] = line
			}
		}
		keys["queue"] = func(n *yaml.Node) { p.fields(n, fields{"preemptible": p.flagInto(&t.Preemptible)}) }
		keys["webhooks"] = func(n *yaml.Node) { p.webhooks(n, t) }
		p.fields(e.value, keys)
	}
}

func (w *writer) teams() *yaml.Node {
	all := mapping()
	for _, name := range sortedKeys(w.Teams) {
		t := w.Teams[name]
		var members, groups []string
		for _, member := range sortedKeys(t.Members) {
			if group, ok := teams.GroupOf(member); ok {
				groups = append(groups, group)
			} else {
				members = append(members, member)
			}
		}
		n := put(mapping(), "members", list(members))
		if len(groups) > 0 {
			put(n, "groups", list(groups))
		}
		w.share(n, name)
		if t.Preemptible {
			put(n, "queue", inline(put(mapping(), "preemptible", flag(true))))
		}
		if len(t.Webhooks) > 0 {
			put(n, "webhooks", w.webhooks(name))
		}
		put(all, name, n)
	}
	return all
}

// teamRemains reports whether a team exists after the plan.
func (p *planner) teamRemains(name string) bool {
	return name == teams.Default || p.want.Teams[name] != nil || !p.prune && p.have.Teams[name] != nil
}

func (p *planner) teams() {
	for _, name := range sortedKeys(p.want.Teams) {
		have := p.have.Teams[name]
		if have == nil {
			have = NewTeam()
			add := &accounts.TeamChange{Do: accounts.Add, Name: name}
			p.step(addTeams, p.change(Create, "team", name), p.want.Teams[name].Line, Step{Team: add})
		}
		p.team(name, p.want.Teams[name], have)
	}
	for _, name := range sortedKeys(p.have.Teams) {
		switch have := p.have.Teams[name]; {
		case p.want.Teams[name] != nil:
		case name == teams.Default: // it can't be removed, so it only returns to its defaults
			isInUse := len(have.Members)+len(have.Webhooks) > 0 || have.Preemptible
			if isInUse && p.prunes("teams", "the members and settings of team "+name) {
				p.team(name, NewTeam(), have)
			}
		case p.prunes("teams", "team "+name):
			p.removeTeam(name)
		}
	}
}

func (p *planner) team(name string, want, have *Team) {
	p.members(name, want, have)
	if c := p.differ("team", name, "queue.preemptible", strconv.FormatBool(have.Preemptible), strconv.FormatBool(want.Preemptible)); c != nil {
		p.step(setShares, c, want.Line, Step{QueueDefaults: &services.QueueDefaults{Team: name, Preemptible: want.Preemptible}})
	}
	p.webhooks(name, want, have)
}

func (p *planner) members(name string, want, have *Team) {
	var joining, leaving, ownLeaving []string
	for _, member := range sortedKeys(want.Members) {
		p.checkMember(member, want.Members[member])
		if _, isMember := have.Members[member]; !isMember {
			joining = append(joining, member)
			p.askIfMistyped(name, member)
		}
	}
	for _, member := range sortedKeys(have.Members) {
		switch _, stays := want.Members[member]; {
		case stays:
		case p.standsForCaller(member):
			ownLeaving = append(ownLeaving, member)
		default:
			leaving = append(leaving, member)
		}
	}
	move := func(when phase, do, detail string, members []string) {
		const perRequest = 100 // The names must fit into the body of a request.
		for some := range slices.Chunk(members, perRequest) {
			c := p.change(Update, "team", name, detail+strings.Join(some, ", "))
			p.step(when, c, want.Line, Step{Team: &accounts.TeamChange{Do: do, Name: name, Members: some}})
		}
	}
	move(join, accounts.Join, "joins: ", joining)
	move(revoke, accounts.Leave, "leaves: ", leaving)
	move(ownLogin, accounts.Leave, "leaves: ", ownLeaving)
	people := slices.DeleteFunc(slices.Concat(leaving, ownLeaving), isGroup)
	if want.lacksMembers && len(people) > 0 {
		p.ask("team %s has no key members in the file, so it loses %s", name, abridged(people))
	}
}

func isGroup(member string) bool {
	_, ok := teams.GroupOf(member)
	return ok
}

// checkMember refuses a member that will be neither an account, nor a group, nor a person who can use single sign-on.
func (p *planner) checkMember(name string, line int) {
	switch have := p.have.Accounts[name]; {
	case isGroup(name), p.accountAfter(name).Local:
	case have != nil && have.Local:
		p.refuse(line, failure.Invalid, "%s is a member here, but --prune would remove that account: list it under accounts", name)
	case !maySignOn(name):
		p.refuse(line, failure.NotFound, "there is no account %.80q: list it under accounts", name)
	}
}

// askIfMistyped asks about a joining group or person whose name looks like a slip, because only the identity provider could confirm it.
func (p *planner) askIfMistyped(team, member string) {
	switch {
	case p.accountAfter(member).Local:
	case strings.ContainsAny(member, "“”‘{"):
		p.ask("team %s would get %.80q as it is written; the file knows no variables and no curly quotes", team, member)
	case !isGroup(member) && strings.ContainsAny(member, " ,;"):
		p.ask("team %s would get %.80q as one member; a list looks like [a, b]", team, member)
	}
}

// removeTeam plans the removal of a team. The leader refuses it if the team owns anything, and already does so in the trial.
func (p *planner) removeTeam(name string) {
	have, when := p.have.Teams[name], removeTeams
	c := p.change(Remove, "team", name)
	if members := sortedKeys(have.Members); len(members) > 0 {
		c.Details = append(c.Details, "leaves: "+abridged(members))
		if slices.ContainsFunc(members, p.standsForCaller) {
			when = ownLogin
		}
	}
	if len(have.Webhooks) > 0 {
		c.Details = append(c.Details, "its webhooks: "+abridged(sortedKeys(have.Webhooks)))
	}
	if p.have.JobHistory[name] {
		p.ask("the removal of team %s deletes the history of its ended jobs", name)
	}
	p.step(when, c, 0, Step{Team: &accounts.TeamChange{Do: accounts.Remove, Name: name}})
}
