package access

import (
	"strings"
	"testing"
)

func TestTeamOfRequest(t *testing.T) {
	p := NewPolicy(nil).WithTeams(Teams{Closed: true, Names: []string{"ads", "default", "shop"}, ByLogin: map[string][]string{
		"one": {"shop"}, "two": {"ads", "shop"}, "old": {"default", "shop"},
	}})
	for _, row := range []struct {
		login       string
		level       Level
		named, want string // want is the team, or a part of the error
	}{
		{"one", Member, "", "shop"},
		{"old", Member, "", "default"},
		{"two", Member, "ads", "ads"},
		{"two", Member, "", "choose one of your teams, ads, shop"},
		{"none", Member, "", "mezzo team join TEAM none"},
		{"none", Admin, "", "default"},
		{"none", Admin, "gone", "there is no team gone"},
		// A member does not learn which teams exist.
		{"one", Member, "ads", "one is in no team named ads"},
		{"one", Member, "gone", "one is in no team named gone"},
		{"one", Member, "ads", "`mezzo team use shop` switches"},
		{"none", Member, "ads", "nor in any other; an admin adds"},
		{"", "", "", "mezzo login"},
	} {
		team, err := p.Team(Caller{Principal: row.login, Level: row.level}, row.named)
		if err == nil && team != row.want || err != nil && (!strings.Contains(row.want, " ") || !strings.Contains(err.Error(), row.want)) {
			t.Errorf("%+v: got %q, %v", row, team, err)
		}
	}
}

// TestRoleOfTeam checks that a framework's login does not get a team's role, even if a file has given it the team's name.
func TestRoleOfTeam(t *testing.T) {
	p := NewPolicy(nil).WithTeams(Teams{Names: []string{"default", "spark/etl"}, ByLogin: map[string][]string{"ann": {"default"}}})
	ann := Caller{Principal: "ann", Level: Member}
	for _, row := range []struct {
		c    Caller
		role string
		want bool
	}{
		{ann, "default", true},
		{ann, "*", false},
		{ann, "ann", false},
		{ann, "spark/etl", false},
		{Caller{Principal: "spark", Level: Framework}, "spark/etl", false},
		{Caller{Principal: "spark", Level: Framework}, "spark/nightly", true},
		{Caller{Principal: "default", Level: Framework}, "default", false},
	} {
		if got := p.Allows(row.c, Need{Action: RegisterFrameworks, Object: Object{Value: row.role}}); got != row.want {
			t.Errorf("%s may use the role %s: %t", row.c, row.role, got)
		}
	}
}
