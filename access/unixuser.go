package access

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/shares"
	"mezzo/api/wire/grant"
)

// An account may have a Unix user. Its tasks then have no other identity on the host's files and on shared storage. The agent
// enforces that; this file gives the early answers, and keeps one account out of the tasks that act as another Unix user.
// See docs/design/security.md#unix-users.

// WithUnixUsers returns p for a cluster whose accounts have these Unix users, by principal.
func (p *Policy) WithUnixUsers(users map[string]string) *Policy {
	next := *p
	next.unixUsers = users
	return &next
}

// UnixUser returns the Unix user of c's account, or "" if it has none.
func (p *Policy) UnixUser(c Caller) string { return p.unixUsers[c.nameInRules()] }

// Current returns a stored grant with the Unix user that its account has now. So the services and queued jobs of an account
// follow a change at their next launch. If the account has none, the grant keeps its own: removing an account must not turn its
// services into root. g may be nil, and is not changed.
func (p *Policy) Current(g *grant.Grant) *grant.Grant {
	user := p.unixUsers[g.GetHost().GetPrincipal()]
	if user == "" || user == g.GetUnixUser() {
		return g
	}
	g = proto.CloneOf(g)
	g.UnixUser = user
	return g
}

// touchesFiles reports whether a feature of the host lets a task read or write the host's files, or shared storage.
func touchesFiles(feature string) bool {
	return feature == HostFiles || feature == HostPaths || feature == HostURIs || shares.Is(feature)
}

func (n Need) touchesFiles() bool { return n.Action == UseHost && touchesFiles(n.Object.Value) }

func (n Need) isHostRoot() bool { return n.Action == UseHost && n.Object.Value == HostRoot }

// LaunchRefusals returns the messages that say why c may not launch a task. The other arguments are those of Launch.
func (p *Policy) LaunchRefusals(c Caller, f *v1.FrameworkInfo, t *v1.TaskInfo, group *v1.ExecutorInfo) []string {
	needs, unixUser := Launch(f, t, group), p.UnixUser(c)
	if unixUser == "" || !slices.ContainsFunc(needs, Need.touchesFiles) {
		return p.Refusals(c, needs)
	}
	// Launch has assumed the framework's user, or the users that the task names.
	needs = slices.DeleteFunc(needs, func(n Need) bool { return n.Action == RunTasks || n.isHostRoot() })
	needs = append(needs, Need{Action: RunTasks, Object: Object{Value: canonicalUser(unixUser), Owner: f.GetPrincipal()}})
	refusals := p.Refusals(c, needs)
	if asked, _ := otherIdentity(unixUser, t); asked != "" {
		refusals = append(refusals, errs.Text(grant.OtherIdentity(unixUser, asked)))
	}
	return refusals
}

// LaunchWarning returns a sentence if a task of c names a user or group that only its agent can judge, and otherwise "".
func (p *Policy) LaunchWarning(c Caller, f *v1.FrameworkInfo, t *v1.TaskInfo) string {
	unixUser := p.UnixUser(c)
	if unixUser == "" || !slices.ContainsFunc(Launch(f, t, nil), Need.touchesFiles) {
		return ""
	}
	if _, unknown := otherIdentity(unixUser, t); unknown != "" {
		return fmt.Sprintf("it will fail to start unless %s belongs to your Unix user %s, which only its agent can tell", unknown, unixUser)
	}
	return ""
}

// otherIdentity compares the users and groups that a task names with unixUser. other describes one that surely is not that user's,
// and unknown one that may not be: only an agent can compare a name with a number, or knows the user's groups. Each may be empty.
func otherIdentity(unixUser string, t *v1.TaskInfo) (other, unknown string) {
	users := []string{
		t.GetCommand().GetUser(), t.GetExecutor().GetCommand().GetUser(), t.GetHealthCheck().GetCommand().GetUser(),
		t.GetCheck().GetCommand().GetCommand().GetUser(),
	}
	var groups []string
	options := slices.Concat(t.GetContainer().GetDocker().GetParameters(), t.GetExecutor().GetContainer().GetDocker().GetParameters())
	for _, option := range options {
		switch strings.TrimLeft(option.GetKey(), "-") {
		case "user", "u":
			users = append(users, option.GetValue())
		case "group-add":
			groups = append(groups, option.GetValue())
		}
	}
	ownUser, ownGroup, _ := strings.Cut(unixUser, ":")
	isNumber := func(user string) bool { return strings.Trim(user, "0123456789") == "" }
	for _, user := range users {
		name, group, hasGroup := strings.Cut(user, ":")
		if hasGroup {
			groups = append(groups, group)
		}
		switch {
		case user == "" || name == ownUser:
		case isRoot(name) || isNumber(name) == isNumber(ownUser):
			return fmt.Sprintf("the user %.40q", name), ""
		default:
			unknown = fmt.Sprintf("the user %.40q", name)
		}
	}
	for _, group := range groups {
		if isRoot(group) {
			return fmt.Sprintf("the group %.40q", group), ""
		}
		if group != ownGroup {
			unknown = fmt.Sprintf("the group %.40q", group)
		}
	}
	return "", unknown
}

// actsAsOther returns a denial if c is tied to a Unix user, and a task that uses the host's files is not tied to the same one.
// taskUser is the Unix user in the task's grant.
func (p *Policy) actsAsOther(c Caller, taskUser string) (denial Decision, found bool) {
	own := p.UnixUser(c)
	if own == "" || own == taskUser || p.HasAllPowers(c) {
		return Decision{}, false
	}
	return Decision{
		caller: c, need: Need{Action: RunTasks, Object: Object{Value: taskUser}}, noFix: true,
		why: fmt.Sprintf("its own Unix user is %s, and the task may have another identity on the host's files or shared storage; "+
			"ask the task's submitter or an admin", own),
	}, true
}
