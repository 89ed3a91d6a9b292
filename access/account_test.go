package access

import "testing"

// TestAccount checks that no member can reach an account beyond those of its teams.
func TestAccount(t *testing.T) {
	stored := NewPolicy(nil).WithTeams(Teams{Names: []string{"a", "b", "c"}, ByLogin: map[string][]string{"ann": {"a", "b"}}, Closed: true})
	onlyCredentials := NewPolicy(nil).WithTeams(Teams{Closed: true})
	ann := Caller{Principal: "ann", Level: Member}
	for _, row := range []struct {
		policy      *Policy
		caller      Caller
		named, want string
	}{
		{stored, ann, "", "team:a"},
		{stored, ann, "b", "team:b"},
		{stored, ann, "c", "team:a"},
		{stored, Caller{Principal: "ann", Level: Admin}, "b", "ann"},
		{stored, Caller{Principal: "team:c"}, "", "team:c"},
		{stored, Caller{Principal: "spark", Level: Framework}, "a", "spark"},
		{stored, Caller{}, "a", "login:none"},
		{onlyCredentials, ann, "made-up", "ann"},
		{onlyCredentials, Caller{Principal: "team:made-up"}, "", "team:*"},
		{NewPolicy(nil), Caller{}, "", ""},
	} {
		if got := row.policy.Account(row.caller, row.named); got != row.want {
			t.Errorf("%+v naming %q pays with %q, want %q", row.caller, row.named, got, row.want)
		}
	}
}
