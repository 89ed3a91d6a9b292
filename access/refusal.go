package access

import (
	"fmt"
	"slices"

	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/grant"
)

// plainActions says in plain words what the actions allow that a person with an application meets. The owner
// of the object may follow, as in "change the services of team shop".
var plainActions = map[Action]string{
	ViewServices: "see the services", ManageServices: "change the services", DestroyVolumes: "remove the volumes",
	ViewSecrets: "list the secrets", PutSecrets: "store secrets", RemoveSecrets: "remove the secrets", UseSecrets: "use the secrets",
	ViewUploads: "list the uploads", PutUploads: "upload images and files", UseUploads: "use the uploads", RemoveUploads: "remove the uploads",
	AccessSandboxes: "read the output and files of this task", AttachContainersOutput: "read the output of this task",
	LaunchNestedSessionsAsUser: "run commands as this user", LaunchNestedSessionsUnderParent: "run commands in this task",
	AttachContainersInput: "send input to this task",
	ScrapeMetrics:         "scrape the services",
	ManageAccess:          "manage accounts, teams and rules",
}

// Refusal returns the message for a caller that d denies: what it may not do, why, and the command with which an admin
// allows it. Frameworks, and clusters without access levels, get the names of actions that their rules have.
func (d Decision) Refusal() string {
	plain := plainActions[d.need.Action]
	if plain == "" || d.caller.Level == "" || d.caller.Level == Framework || d.caller.Container != nil {
		return d.String() + d.remedy()
	}
	if team := d.team(); team != "" && !d.needsMembership() {
		plain += " of team " + team
	}
	reason := "this account has the access level " + string(d.caller.Level)
	switch {
	case d.rule != "":
		reason = "denied by " + d.rule
	case d.needsMembership():
		reason = "this account is not a member of team " + d.team()
	}
	return fmt.Sprintf("%s may not %s: %s%s", d.caller, plain, reason, d.remedy())
}

// maxRefused is how many features of the host, and how many other permissions, Refusals names at most.
const maxRefused = 12

// Refusals returns the messages for the permissions in needs that c lacks, in the order of needs. All features of the host share one
// message, so that the caller can change its task, or an admin can allow it, in one step.
func (p *Policy) Refusals(c Caller, needs []Need) (messages []string) {
	host := grant.HostRefusal{Caller: c.String(), Principal: c.nameInRules()}
	hostIndex := 0 // where the message about the host belongs
	for _, n := range needs {
		switch d := p.Decide(c, n); {
		case d.Allowed:
		case n.Action != UseHost:
			if len(messages) < maxRefused {
				messages = appendNew(messages, d.Refusal())
			}
		case len(host.Features) < maxRefused:
			if host.Features == nil {
				hostIndex = len(messages)
			}
			host.Features = appendNew(host.Features, n.Object.Value)
			host.Reasons = appendNew(host.Reasons, d.reason())
		}
	}
	if host.Features == nil {
		return messages
	}
	return slices.Insert(messages, hostIndex, host.String())
}

// appendNew appends s unless the list contains it.
func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

// team returns the team that owns the object, if the caller may learn that.
func (d Decision) team() string {
	if d.describesOthers() {
		return ""
	}
	return teams.Of(d.need.Object.Owner)
}

// needsMembership reports whether the caller would be allowed as a member of the object's team.
func (d Decision) needsMembership() bool {
	return d.rule == "" && d.team() != "" && d.caller.Level.scope(d.need.Action) == ownObjects
}

// remedy returns the end of a refusal, with the command that allows what was refused. It is empty if no command does.
func (d Decision) remedy() string {
	const intro = "; to allow it, an admin runs: "
	name, a := d.caller.nameInRules(), d.need.Action
	login := grant.ShellWord(name)
	switch {
	case name == "" || d.caller.Container != nil || d.caller.IsTeam():
		return ""
	case d.needsMembership():
		return intro + "mezzo team join " + d.team() + " " + login
	case d.rule == "" && a == ManageAccess:
		return intro + "mezzo user set " + login + " --access admin"
	case d.rule == "" && d.caller.Level == Viewer && Member.scope(a) == ownObjects && teams.Of(d.need.Object.Owner) != "":
		// A rule for one action would only lead to the next refusal.
		if d.team() == "" {
			return intro + "mezzo user set " + login + " --access member; the account must also be in the task's team"
		}
		return intro + "mezzo user set " + login + " --access member && mezzo team join " + d.team() + " " + login
	case a == LaunchNestedSessionsAsUser: // the caller has named that user
		return "; run the command as the task's own user" + d.Fix()
	case d.describesOthers(): // a rule would have to name what the caller may not learn
		return ""
	case d.need.Object.Value == "":
		return intro + "mezzo acl allow " + login + " " + string(a)
	}
	return d.Fix()
}
