package scheduler_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler"
	"mezzo/internal/testenv"
)

// suppressTwoOfThree gives a framework the roles a, b and c, of which a and b are suppressed.
func suppressTwoOfThree(cfg *scheduler.Config) {
	cfg.Framework.Roles = []string{"a", "b", "c"}
	cfg.SuppressedRoles = []string{"a", "b"}
}

// TestSuppressedRolesSurviveResubscription checks that Suppress and Revive also apply to the next
// subscription.
func TestSuppressedRolesSurviveResubscription(t *testing.T) {
	for _, tt := range []struct {
		name  string
		call  func(*scheduler.Client, context.Context, ...string) error
		roles string // arguments of call, separated by spaces; none means all roles
		want  string // roles that the second SUBSCRIBE suppresses
	}{
		{"revive one", (*scheduler.Client).Revive, "a", "b"},
		{"revive all", (*scheduler.Client).Revive, "", ""},
		{"suppress some", (*scheduler.Client).Suppress, "b c", "a b c"},
		{"suppress all", (*scheduler.Client).Suppress, "", "a b c"},
		{"suppress an unknown role", (*scheduler.Client).Suppress, "c x", "a b"}, // the whole call is ignored
	} {
		t.Run(tt.name, func(t *testing.T) {
			// The master closes the first stream after SUBSCRIBED, so the client subscribes again.
			m := newFakeMaster(t, subscribeOnce, (*subscription).Hold)
			c := newClient(t, m.Addr(), suppressTwoOfThree)
			start(t, c, scheduler.Handler{Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error {
				return tt.call(c, ctx, strings.Fields(tt.roles)...)
			}})
			testenv.Until(t, "the client subscribes again", func() bool { return len(m.Subscribed()) > 1 })
			if got := strings.Join(m.Subscribed()[1].GetSubscribe().GetSuppressedRoles(), " "); got != tt.want {
				t.Errorf("suppressed roles are %q, want %q", got, tt.want)
			}
		})
	}
}

// TestReviveWhileSubscribing checks that a Revive between SUBSCRIBE and SUBSCRIBED is not lost.
func TestReviveWhileSubscribing(t *testing.T) {
	revived := make(chan struct{})
	m := newFakeMaster(t, func(s *subscription) {
		<-revived
		subscribeAndHold(s)
	})
	c := newClient(t, m.Addr(), suppressTwoOfThree)
	start(t, c, scheduler.Handler{})
	testenv.Until(t, "the client sends SUBSCRIBE", func() bool { return len(m.Subscribed()) > 0 })
	// The call fails, but the client remembers it and sends REVIVE once it is subscribed.
	if err := c.Revive(t.Context(), "a"); !errors.Is(err, scheduler.ErrDisconnected) {
		t.Errorf("Revive = %v, want ErrDisconnected", err)
	}
	close(revived)
	if got := m.Next(wire.Call_REVIVE).GetRevive().GetRoles(); !slices.Equal(got, []string{"a"}) {
		t.Errorf("revived %q, want a", got)
	}
}
