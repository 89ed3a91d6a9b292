package access

import "testing"

func TestRefusal(t *testing.T) {
	p := NewPolicy(nil).WithTeams(Teams{Names: []string{"default", "shop"}, ByLogin: map[string][]string{"ann": {"default"}}})
	const intro = "; to allow it, an admin runs: mezzo "
	for _, row := range []struct {
		level Level
		need  Need
		want  string
	}{
		{Member, OnTeam(ManageServices, "shop"),
			"ann may not change the services: this login is not a member of team shop" + intro + "team join shop ann"},
		{Viewer, OnTeam(ManageServices, "shop"), "ann may not change the services of team shop: this login has the access level viewer" +
			intro + "user set ann --access member && mezzo team join shop ann"},
		{Operator, Need{Action: ManageAccess},
			"ann may not manage logins, teams and rules: this login has the access level operator" + intro + "user set ann --access admin"},
		{Member, Need{Action: ViewFlags},
			"ann may not view_flags: no rule matches, and its access level is member" + intro + "acl allow ann view_flags"},
		// The caller has named only a container, and learns neither its team nor its user.
		{Member, Need{Action: AttachContainersOutput, Object: Object{Value: "db", Owner: "team:shop", Container: "c"}},
			"ann may not read the output of this task: this login has the access level member"},
		{Viewer, Need{Action: AttachContainersOutput, Object: Object{Value: "db", Owner: "team:shop", Container: "c"}},
			"ann may not read the output of this task: this login has the access level viewer" + intro +
				"user set ann --access member; the login must also be in the task's team"},
	} {
		if got := p.Decide(Caller{Principal: "ann", Level: row.level}, row.need).Refusal(); got != row.want {
			t.Errorf("got  %s\nwant %s", got, row.want)
		}
	}
}
