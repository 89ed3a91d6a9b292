package store

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/api/errs"
)

// TestUnixUserWaitsForUpgrade checks that no Unix user is stored while a machine would ignore it, and that one can always be removed.
func TestUnixUserWaitsForUpgrade(t *testing.T) {
	const person = "bob@example.org"
	st := startWith(t, directory.SetUnixUser(person, "bob"))
	g := newGuard(t, st, "")
	api := NewAPI(st, g, nil, func(context.Context, string) error { return errs.Unsupported })
	for _, step := range []struct{ body, want string }{
		{`{"do":"add","name":"eve","unix_user":"eve"}`, "bob"},
		{`{"do":"set","name":"` + person + `","unix_user":"other"}`, "bob"},
		{`{"do":"set","name":"` + person + `","unix_user":""}`, ""},
	} {
		ctx := guard.ActingAs(t.Context(), access.Caller{User: "root", Level: access.Admin})
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/users", strings.NewReader(step.body))
		g.Serve(httptest.NewRecorder(), r, access.Path{}, api.ChangeUser)
		if all := st.state().Accounts; all[person].UnixUser != step.want || all["eve"].Login != nil {
			t.Errorf("after %s: %+v", step.body, all)
		}
	}
}

// TestUnixUserWhileMachineIsDown checks that a machine of an unknown release blocks only the cluster's first Unix user.
func TestUnixUserWhileMachineIsDown(t *testing.T) {
	for first, want := range map[string]string{"": "", "bob": "eve"} {
		st := startWith(t, directory.SetUnixUser("bob@example.org", first))
		g := newGuard(t, st, "")
		api := NewAPI(st, g, nil, func(context.Context, string) error { return errs.Unavailable })
		ctx := guard.ActingAs(t.Context(), access.Caller{User: "root", Level: access.Admin})
		body := strings.NewReader(`{"do":"set","name":"eve@example.org","unix_user":"eve"}`)
		w := httptest.NewRecorder()
		g.Serve(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/users", body), access.Path{}, api.ChangeUser)
		if got := st.state().Accounts["eve@example.org"].UnixUser; got != want || w.Code >= http.StatusInternalServerError {
			t.Errorf("while bob has the Unix user %q: status %d, and eve has %q; want %q", first, w.Code, got, want)
		}
	}
}
