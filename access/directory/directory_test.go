package directory_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/api/errs"
)

// apply applies changes to s, through its encoding, while the clock stands still.
func apply(t *testing.T, s *directory.State, changes ...directory.Change) *directory.State {
	t.Helper()
	for _, c := range changes {
		next, err := s.Apply(time.Unix(1, 0), c)
		if err == nil {
			s, err = directory.Decode(next.Encode())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func view(t *testing.T, s *directory.State) *directory.View {
	t.Helper()
	v, err := s.View()
	if err == nil {
		v, err = directory.DecodeView(v.Encode())
	}
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// file reports a master's credentials file with entries "NAME:HASH" or "NAME:HASH:LEVEL".
func file(master string, entries ...string) directory.Change {
	f := directory.Files{LoginsSum: fmt.Sprint(entries), Logins: map[string]directory.Login{}}
	for _, e := range entries {
		parts := strings.Split(e+":", ":")
		f.Logins[parts[0]] = directory.Login{Hash: parts[1], Level: access.Level(parts[2])}
	}
	return directory.Import(master, f, "", &directory.Notes{})
}

// acls reports a master that has these rules, and no credentials file.
func acls(master, rules string) directory.Change {
	return directory.Import(master, directory.Files{}, rules, &directory.Notes{})
}

// TestRemovedNamesAreReserved checks which new teams and logins would get something of a removed one.
func TestRemovedNamesAreReserved(t *testing.T) {
	s, err := (&directory.State{}).Apply(time.Unix(1, 0), directory.All(
		directory.AddTeam("eng/web"), directory.RemoveTeam("eng/web"), add("spark", "h"), directory.Remove("spark"),
		directory.AddTeam("back"), directory.RemoveTeam("back"), directory.AddTeam("back"),
	))
	if err == nil {
		s, err = directory.Decode(s.Encode())
	}
	if err != nil || !slices.Equal(s.RemovedTeams, []string{"eng/web"}) {
		t.Fatalf("got %+v, %v", s, err)
	}
	for i, row := range []struct {
		check    directory.Change
		reserved bool
	}{
		{directory.CheckNewTeam("eng/web"), true}, {directory.CheckNewTeam("spark"), true}, {directory.CheckNewTeam("spark/x"), true},
		{directory.CheckNewTeam("eng"), false}, {directory.CheckNewLogin("spark", access.Member), true},
		{directory.CheckNewLogin("eng", access.Framework), true}, {directory.CheckNewLogin("eng", access.Member), false},
	} {
		if _, err := s.Apply(time.Unix(2, 0), row.check); (err != nil) != row.reserved {
			t.Errorf("row %d: got %v", i, err)
		}
	}
	s.RemovedTeams = append(s.RemovedTeams, slices.Repeat([]string{"other"}, 9999)...)
	if s, err = s.Apply(time.Unix(3, 0), directory.RemoveTeam("back")); err != nil {
		t.Fatal(err)
	}
	if names := s.RemovedTeams; len(names) != 10_000 || names[0] != "other" || names[9999] != "back" {
		t.Errorf("%d names are reserved, from %s to %s", len(names), names[0], names[len(names)-1])
	}
}

func add(name, hash string) directory.Change {
	return directory.Add(name, directory.Login{Hash: hash, Level: access.Viewer})
}

// TestFiles checks how the masters' files and commands combine.
func TestFiles(t *testing.T) {
	type steps = []directory.Change
	const a, b = `{"permissive":false}`, `{"permissive":true}`
	for name, row := range map[string]struct {
		steps steps
		want  string // the logins as in file, followed by the rules
	}{
		"masters with different files":  {steps{file("m1", "ann:1"), file("m2", "ann:2", "bob:1")}, "ann:1 bob:1"},
		"a new master's file is empty":  {steps{file("m1", "ann:1"), file("m2")}, "ann:1"},
		"the file is deleted":           {steps{file("m1", "ann:1"), acls("m1", "")}, "ann:1"},
		"it comes back without bob":     {steps{file("m1", "ann:1", "bob:1"), acls("m1", b), file("m1", "ann:1")}, "ann:1"},
		"an edit":                       {steps{file("m1", "ann:1", "bob:1"), file("m1", "ann:2", "eve:1")}, "ann:2 eve:1"},
		"another master keeps its file": {steps{file("m1", "ann:1"), file("m2", "ann:1"), file("m1"), file("m2", "ann:1", "bob:1")}, "bob:1"},
		"an edit adds a login again":    {steps{file("m1", "ann:1"), file("m1"), file("m1", "ann:2")}, "ann:2"},
		"a new master has an old file":  {steps{file("m1", "ann:1", "bob:1"), file("m1", "ann:2"), file("m2", "ann:1", "bob:1")}, "ann:2"},
		"an old file is copied later":   {steps{file("m1", "ann:1"), file("m1", "ann:2"), file("m2"), file("m2", "ann:1")}, "ann:2"},
		"rm beats every file":           {steps{file("m1", "ann:1"), directory.Remove("ann"), file("m1", "ann:2"), file("m2", "ann:1")}, ""},
		"files leave add alone":         {steps{add("ann", "c"), file("m1", "ann:1"), file("m1", "ann:2"), file("m1")}, "ann:c:viewer"},
		"a new level keeps passwd":      {steps{file("m1", "ann:1"), directory.SetSecret("ann", "c"), file("m1", "ann:1:admin")}, "ann:c:admin"},
		"the file removes after passwd": {steps{file("m1", "ann:1"), directory.SetSecret("ann", "c"), file("m1")}, ""},
		"a new master has no rules":     {steps{acls("m1", a), acls("m2", "")}, a},
		"a new master has other rules":  {steps{acls("m1", a), acls("m2", b)}, a},
		"the rules are edited":          {steps{acls("m1", a), acls("m2", a), acls("m1", b), acls("m2", a)}, b},
		"the first rules come late":     {steps{acls("m1", ""), acls("m2", a)}, a},
		"the flag is dropped":           {steps{acls("m1", a), acls("m1", ""), acls("m2", a)}, ""},
		"a command removes the rules":   {steps{acls("m1", a), directory.RemoveFileRules, acls("m1", a)}, ""},
		"a late master repeats an edit": {
			steps{file("m1", "ann:1"), file("m2", "ann:1"), file("m1", "ann:2"), directory.SetSecret("ann", "c"), file("m2", "ann:2")}, "ann:c",
		},
	} {
		s := apply(t, &directory.State{}, row.steps...)
		var got []string
		for _, name := range slices.Sorted(maps.Keys(s.Accounts)) {
			if l := s.Accounts[name].Login; l != nil {
				got = append(got, strings.TrimSuffix(fmt.Sprintf("%s:%s:%s", name, l.Hash, l.Level), ":"))
			}
		}
		if text := strings.Join(got, " ") + view(t, s).FileRules; text != row.want {
			t.Errorf("%s: got %q, want %q", name, text, row.want)
		}
	}
}

// TestGenerations checks which changes end a token of ann.
func TestGenerations(t *testing.T) {
	lock, unlock := directory.SetLocked("ann", true), directory.SetLocked("ann", false)
	for origin, first := range map[string]directory.Change{"command": add("ann", "1"), "file": file("m1", "ann:1:viewer")} {
		before := apply(t, &directory.State{}, first)
		token := access.Caller{Principal: "ann", Generation: before.Accounts["ann"].Generation}
		if origin == "file" && token.Generation != 0 {
			t.Error("the import ends the tokens that a master issued before it")
		}
		for name, row := range map[string]struct {
			steps []directory.Change
			ends  bool
		}{
			"others change":    {[]directory.Change{add("bob", "1"), directory.Remove("bob"), file("m2", "ann:1:viewer")}, false},
			"the same level":   {[]directory.Change{directory.SetLevel("ann", access.Viewer)}, false},
			"another level":    {[]directory.Change{directory.SetLevel("ann", access.Admin)}, true},
			"another secret":   {[]directory.Change{directory.SetSecret("ann", "2")}, true},
			"removed":          {[]directory.Change{directory.Remove("ann")}, true},
			"removed and back": {[]directory.Change{directory.Remove("ann"), add("ann", "1")}, true},
			"locked and back":  {[]directory.Change{lock, unlock}, true},
		} {
			after := apply(t, before, row.steps...)
			if err := view(t, after).Check(token); (err != nil) != row.ends {
				t.Errorf("%s, %s: %v", origin, name, err)
			}
			fresh := access.Caller{Principal: "ann", Generation: after.Accounts["ann"].Generation}
			if err := errors.Join(view(t, after).Check(fresh), view(t, before).Check(fresh)); err != nil {
				t.Errorf("%s, %s: a new token: %v", origin, name, err)
			}
		}
	}
	s := apply(t, &directory.State{}, lock, add("ann", "1"), directory.Remove("ann"))
	if view(t, s).Check(access.Caller{Principal: "ann", Generation: s.Accounts["ann"].Generation}) == nil {
		t.Error("the lock did not outlive the login")
	}
}

// TestPrecedence checks that commands come before an agent's own rules, and those before the masters' file.
func TestPrecedence(t *testing.T) {
	const rules = `{"run_tasks": [{"principals": {"type": %q}, "users": {"values": [%s]}}]}`
	own, err := access.ParseRules(fmt.Appendf(nil, rules, "ANY", `"a", "b"`))
	if err != nil {
		t.Fatal(err)
	}
	s := apply(t, &directory.State{}, acls("m1", fmt.Sprintf(rules, "NONE", `"a", "b", "c"`)),
		directory.PutOrders([]access.Order{{Principal: "ann", Action: access.RunTasks, Object: "a"}}))
	for user, want := range map[string]bool{"a": false, "b": true, "c": false, "d": true} {
		need := access.Need{Action: access.RunTasks, Object: access.Object{Value: user}}
		d := view(t, s).Policy(own).Decide(access.Caller{Principal: "ann"}, need)
		if d.Allowed != want {
			t.Error(d)
		}
	}
}

// TestNewerRelease checks that a master enforces a newer release's State, but does not rewrite it.
func TestNewerRelease(t *testing.T) {
	s, err := directory.Decode([]byte(`{"version": 5, "groups": [], "file_rules": "{\"fly\": [], \"permissive\": false}"}`))
	if err != nil {
		t.Fatal(err)
	}
	if view(t, s).Policy(nil).Allows(access.Caller{}, access.Need{Action: access.ViewFlags}) {
		t.Error("the known rules don't apply")
	}
	if _, err := s.Apply(time.Time{}, add("ann", "1")); !errors.Is(err, errs.Unsupported) {
		t.Errorf("a change: %v", err)
	}
}

// TestFullState checks that a State can't grow without limit, and that a full one still accepts a removal.
func TestFullState(t *testing.T) {
	s := apply(t, &directory.State{}, add("ann", "1"), add("big", strings.Repeat("x", directory.MaxBytes-400)))
	if _, err := s.Apply(time.Time{}, add("bob", strings.Repeat("x", 400))); !errors.Is(err, errs.Invalid) {
		t.Errorf("one login too many: %v", err)
	}
	apply(t, s, directory.Remove("ann"))
}

// TestReusedTeamHasNewGeneration checks what keeps a team from the images that agents have pulled for an earlier one of its name.
func TestReusedTeamHasNewGeneration(t *testing.T) {
	s, seen := &directory.State{}, map[uint64]bool{}
	apply := func(change directory.Change) uint64 {
		t.Helper()
		var err error
		if s, err = s.Apply(time.Unix(1, 0), change); err != nil {
			t.Fatal(err)
		}
		v, err := s.View()
		if err == nil {
			v, err = directory.DecodeView(v.Encode())
		}
		if err == nil {
			err = v.Check(access.Caller{Principal: "team:shop"}) // the team's scheduler logs in at agents
		}
		if err != nil {
			t.Fatal(err)
		}
		return v.TeamGeneration("team:shop")
	}
	for i := range 3 {
		g := apply(directory.AddTeam("shop"))
		if seen[g] || (g == 0) != (i == 0) || apply(add(string(rune('a'+i)), "h")) != g {
			t.Errorf("team %d of that name has the generation %d, or loses it; earlier ones had %v", i, g, seen)
		}
		seen[g] = true
		apply(directory.RemoveTeam("shop"))
	}
}
