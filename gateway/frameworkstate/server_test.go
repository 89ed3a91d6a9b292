package frameworkstate_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/limits/bounds"
	"mezzo/api/limits/ledger"
	api "mezzo/api/mezzo/frameworkstate"
	"mezzo/gateway/frameworkstate"
	"mezzo/replog/state"
)

type fakeMaster struct {
	guard  *guard.Guard
	ledger *ledger.Ledger
}

func (m *fakeMaster) Guard() *guard.Guard    { return m.guard }
func (m *fakeMaster) Ledger() *ledger.Ledger { return m.ledger }

// fakeStore is a log in a map.
type fakeStore struct {
	unused
	variables map[string]state.Variable
}

// unused provides the other methods of a state.Store.
type unused = state.Store

func (s fakeStore) Fetch(_ context.Context, name string) (state.Variable, error) {
	return s.variables[name], nil
}

func (s fakeStore) Store(_ context.Context, v state.Variable) (state.Variable, bool, error) {
	current := v.Version() == s.variables[v.Name()].Version()
	if current {
		s.variables[v.Name()] = state.Restore(v.Name(), v.Version()+1, v.Value())
	}
	return s.variables[v.Name()], current, nil
}

func TestServer(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	g, err := guard.New(guard.Config{}, guard.Deps{Log: quiet, Audit: quiet})
	if err != nil {
		t.Fatal(err)
	}
	store := fakeStore{variables: map[string]state.Variable{}}
	master := &fakeMaster{guard: g, ledger: ledger.New(ledger.Settings{"log_writes": bounds.KiB})}
	s := &frameworkstate.Server{Master: master, Store: func() state.Store { return store }}

	one, other := access.Caller{Principal: "one", Level: access.Framework}, access.Caller{Principal: "other", Level: access.Framework}
	sized := func(bytes int) string { return fmt.Sprintf(`{"version":0,"value":"%s"}`, strings.Repeat("<", bytes-2)) }
	for i, step := range []struct {
		caller       access.Caller
		method, body string
		status       int
		answer       string // a part of it
	}{
		{one, "GET", "", 200, `{"version":0,"value":null}`},
		{one, "PUT", `{"version":0,"value":{"a":"<"}}`, 200, `{"version":1,"value":{"a":"<"}}`},
		{one, "PUT", `{"version":0,"value":2}`, 409, "version 1, not 0"},
		{one, "PUT", `{"version":1}`, 400, "expecting"},
		{one, "PUT", `{"version":1,"value":"` + "\xff" + `"}`, 400, "expecting"},
		{one, "DELETE", "", 405, ""},
		{one, "GET", "", 200, `{"version":1,"value":{"a":"<"}}`},
		{other, "GET", "", 200, `{"version":0,"value":null}`},
		{other, "PUT", sized(bounds.MiB + 1), 400, "1 MiB"},
		{other, "PUT", sized(bounds.MiB), 200, `"version":1`},
		{other, "PUT", `{"version":1,"value":null}`, 429, "log_writes@other"},
		{one, "PUT", `{"version":1,"value":null}`, 200, `{"version":2,"value":null}`},
		{access.Caller{Principal: "ann", Level: access.Member}, "PUT", `{"value":1}`, 403, "level framework"},
		{access.Caller{Principal: "vi", Level: access.Viewer}, "PUT", `{"value":1}`, 403, "level framework"},
		{access.Caller{Container: &access.Container{ID: "c"}}, "GET", "", 403, ""},
		{access.Caller{}, "GET", "", 403, ""},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(step.method, api.Path, strings.NewReader(step.body))
		g.Serve(w, r.WithContext(guard.ActingAs(r.Context(), step.caller)), access.Path{}, s.ServeHTTP)
		if w.Code != step.status || !strings.Contains(w.Body.String(), step.answer) {
			t.Errorf("step %d: got %d %.200s; want %d %s", i, w.Code, w.Body, step.status, step.answer)
		}
	}
}
