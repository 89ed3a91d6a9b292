package services

import (
	"regexp"
	"strings"
	"testing"

	"mezzo/test/harness/native"
)

// TestAccounts checks that all members of a team spend one account, that another team goes on when it is used up, and that
// each sees only its own.
func TestAccounts(t *testing.T) {
	t.Parallel()
	c := &company{Cluster: native.Start(t, "--account_limits=secrets=1"), t: t, secrets: map[string]string{}}
	c.root = native.NewUser(t, c.Master)
	c.root.Must(t, "team", "add", "shop")
	c.root.Must(t, "team", "add", "blog")
	ann, bob, cal := c.add("ann", "shop", "--team=shop"), c.add("bob", "shop", "--team=shop"), c.add("cal", "blog", "--team=blog")
	ann.Typing("one").Must(t, "secret", "put", "a")
	_, said, err := bob.Typing("two").Run(t, "secret", "put", "b")
	if err == nil || !strings.Contains(said, "the account of team shop has 1") || !strings.Contains(said, "secrets@team:shop") {
		t.Errorf("a second member's secret: %v, %s", err, said)
	}
	cal.Typing("three").Must(t, "secret", "put", "c")
	for _, row := range []struct {
		user         native.User
		sees, hidden string
	}{{bob, `team:shop +secrets +1 +1 +2 `, "blog"}, {bob, `team:shop +requests`, "bob"}, {c.root, `(?s)team:blog.*team:shop`, "bob"}} {
		if out := row.user.Must(t, "admin", "limits", "ls"); !regexp.MustCompile(row.sees).MatchString(out) || strings.Contains(out, row.hidden) {
			t.Errorf("want %s, and not %s:\n%s", row.sees, row.hidden, out)
		}
	}
}
