package store

import (
	"testing"
	"time"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/access/guard"
)

// TestStanding checks which changes end the subscription of an account to the messages of a team.
func TestStanding(t *testing.T) {
	const person = "eve@example.org"
	leave := func(name string) directory.Change { return directory.Leave("default", name) }
	for what, row := range map[string]struct {
		name   string
		level  access.Level
		change directory.Change
		want   guard.Standing
	}{
		"a new secret":      {"bob", access.Member, directory.SetSecret("bob", "x"), guard.Entitled},
		"a colleague left":  {"bob", access.Member, leave(person), guard.Entitled},
		"a lock":            {"bob", access.Member, directory.SetLocked("bob", true), guard.Locked},
		"a restore":         {"bob", access.Member, directory.AfterRestore(time.Unix(1, 0)), guard.Unconfirmed},
		"a removal":         {"bob", access.Member, directory.Remove("bob"), guard.Left},
		"left the team":     {"bob", access.Member, leave("bob"), guard.Left},
		"a reused name":     {"bob", access.Member, directory.All(directory.Remove("bob"), member("bob")), guard.Left},
		"an admin":          {"adm", access.Admin, directory.All(), guard.Entitled},
		"a removed admin":   {"adm", access.Admin, directory.Remove("adm"), guard.Left},
		"a demoted admin":   {"adm", access.Admin, directory.SetLevel("adm", access.Member), guard.Left},
		"single sign-on":    {person, access.Member, directory.All(), guard.Entitled},
		"no stored level":   {person, "", directory.All(), guard.Entitled},
		"a person who left": {person, access.Member, leave(person), guard.Left},
		"root on a master":  {"root", access.Admin, directory.AfterRestore(time.Unix(1, 0)), guard.Entitled},
	} {
		st := startWith(t, member("bob"), directory.Add("adm", directory.Login{Level: access.Admin}), directory.Join("default", person))
		g := newGuard(t, st, "")
		s := g.Subscriber(access.Caller{Principal: row.name, Level: row.level})
		mustChange(t, st, row.change)
		if got := g.Standing(s, "default"); got != row.want {
			t.Errorf("%s: got %d, want %d", what, got, row.want)
		}
	}
}
