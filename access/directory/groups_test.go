package directory_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/api/errs"
)

// TestGroups checks which teams a person has through groups, and that the loss of a team, and nothing else, ends their token.
func TestGroups(t *testing.T) {
	const ann = "ann@example.org"
	signOn := func(groups ...string) directory.Change { return directory.SetGroups(ann, groups) }
	s := apply(t, &directory.State{}, directory.AddTeam("shop"), directory.AddTeam("ml"),
		directory.Join("shop", "group:dev", "group:/all staff"), directory.Join("ml", "group:dev"))
	for i, step := range []struct {
		change    directory.Change
		teams     []string
		endsToken bool
	}{
		{signOn("sales"), nil, false},
		{signOn("sales", "dev", "/all staff"), []string{"ml", "shop"}, false},
		{signOn("dev"), []string{"ml", "shop"}, false},
		{directory.Leave("ml", "group:dev"), []string{"shop"}, true},
		{signOn("sales"), nil, true},
		{signOn("dev"), []string{"shop"}, false},
		{directory.Join("ml", ann), []string{"ml", "shop"}, false},
		{directory.RemoveTeam("shop"), []string{"ml"}, true},
		{directory.Join("default", "group:dev"), []string{"ml"}, false}, // she may have left dev while that had no team
		{signOn("dev"), []string{"default", "ml"}, false},
		{signOn(), []string{"ml"}, true},
	} {
		token := access.Caller{Principal: ann, Generation: s.Accounts[ann].Generation}
		s = apply(t, s, step.change)
		v := view(t, s)
		if got := v.AllTeams().ByLogin[ann]; !slices.Equal(got, step.teams) {
			t.Errorf("step %d: ann is in %q, want %q", i, got, step.teams)
		}
		if err := v.Check(token); (err != nil) != step.endsToken {
			t.Errorf("step %d: the check of her earlier token gives %v", i, err)
		}
	}

	s = apply(t, s, signOn("dev"), add("bob@example.org", "hash"), directory.SetGroups("bob@example.org", []string{"dev"}))
	if got := s.TeamsOf("bob@example.org"); got != nil {
		t.Errorf("the provider has put a local account into %q", got)
	}
	for _, refused := range []struct {
		change directory.Change
		class  error
	}{
		{directory.Leave("default", ann), errs.Conflict},
		{directory.Join("default", "group:"), errs.NotFound},
		{directory.SetLocked("group:dev", true), errs.Invalid},
		{directory.PutOrders([]access.Order{{Principal: "group:dev", Action: access.RunTasks}}), errs.Invalid},
	} {
		if _, err := s.Apply(time.Unix(1, 0), refused.change); !errors.Is(err, refused.class) {
			t.Errorf("got %v, want %v", err, refused.class)
		}
	}
	restored := view(t, apply(t, s, directory.Leave("ml", ann), directory.AfterRestore(time.Unix(1, 0))))
	if got, want := restored.Unconfirmed(), []string{ann, "bob@example.org"}; !slices.Equal(got, want) {
		t.Errorf("a restore locks %q, want %q", got, want)
	}
}
