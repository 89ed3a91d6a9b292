package store

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/internal/testenv"
)

// leftovers notes what is removed of teams.
type leftovers struct {
	guard.Holdings
	removed []string
}

func (l *leftovers) Forget(_ context.Context, team string) error {
	l.removed = append(l.removed, "summaries of "+team)
	return nil
}

// startWith starts a leader's Store, and applies some changes.
func startWith(t *testing.T, changes ...directory.Change) *Store {
	st, _ := start(t, t.TempDir(), &fakeLog{leader: "self"})
	testenv.Until(t, "the file is imported", func() bool { return st.state().Version != 0 })
	if err := st.change(t.Context(), directory.All(changes...)); err != nil {
		t.Fatal(err)
	}
	return st
}

// TestReusedTeamStartsClean checks that the webhooks and summaries that remain after a removal don't reach a new team of that name.
func TestReusedTeamStartsClean(t *testing.T) {
	st := startWith(t, directory.AddTeam("old"), directory.RemoveTeam("old"))
	g, left := newGuard(t, st, ""), &leftovers{}
	g.Attach(left)
	g.OnRelease(func(team string) error {
		left.removed = append(left.removed, "webhooks of "+team)
		return nil
	})
	for _, team := range []string{"old", "old", "new"} { // The second request fails. The last team may be one of an open cluster.
		ctx := guard.ActingAs(t.Context(), access.Caller{User: "root", Level: access.Admin})
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/teams", strings.NewReader(`{"do":"add","reuse":true,"name":"`+team+`"}`))
		g.Serve(httptest.NewRecorder(), r, access.Path{}, NewAPI(st, g, nil).ChangeTeam)
		if !st.state().HasTeam(team) {
			t.Fatalf("there is no team %s", team)
		}
	}
	if want := []string{"summaries of old", "webhooks of old"}; !slices.Equal(left.removed, want) {
		t.Errorf("removed %q, want %q", left.removed, want)
	}
}

func TestWhoHasLeft(t *testing.T) {
	changes := []directory.Change{directory.AddTeam("shop"), directory.Add("admin", directory.Login{Level: access.Admin})}
	for _, name := range []string{"member", "removed", "moved"} {
		changes = append(changes, directory.Add(name, directory.Login{Level: access.Member}), directory.Join("shop", name))
	}
	changes = append(changes, directory.Join("shop", "sso@example.org"), directory.Remove("removed"), directory.Leave("shop", "moved"))
	g := newGuard(t, startWith(t, changes...), "")
	for name, want := range map[string]bool{
		"member": false, "admin": false, "root": false, "sso@example.org": false, "removed": true, "moved": true,
	} {
		if got := g.HasLeft(name, "shop"); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
