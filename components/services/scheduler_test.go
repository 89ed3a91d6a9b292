package services

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/errs"
	"mezzo/api/uploads"
)

// TestUsesDespiteBrokenTenants checks that one tenant can't stop the collection of other teams' uploads.
func TestUsesDespiteBrokenTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s := New(Default(), Deps{Log: slog.New(slog.DiscardHandler)})
		current := &term{Scheduler: s, ctx: ctx, tenants: map[string]*tenant{}}
		s.current.Store(current)
		for _, id := range []string{"failed", "stalled"} {
			current.tenants[id] = newTenant(current, id)
		}
		go current.tenants["failed"].refuseFor(ctx, time.Hour, errs.Unavailable)
		got, err := s.Uses(ctx)
		want := []uploads.Use{{Owner: "team:failed", Ref: uploads.All}, {Owner: "team:stalled", Ref: uploads.All}}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	})
}
