package core

import (
	"strings"
	"testing"
	"time"

	api "mezzo/api/mezzo/webhooks"
)

func (w *world) review(p Permit) {
	w.team.Review(func(*Hook) Permit { return p })
	w.save()
}

// TestOrphanGetsNothing checks that a hook stays stopped once its account has left, until a member adopts it.
func TestOrphanGetsNothing(t *testing.T) {
	for _, format := range []api.Format{api.Slack, api.Heartbeat} {
		w := newWorld(format)
		w.down("shop/db")
		w.observe() // an attempt that has not ended
		w.review(Never)
		w.failover()
		w.review(Everything) // the account is back
		w.pass(5 * time.Minute)
		orphan := w.team.Unreplaced()
		if w.attempts > 0 || orphan == nil || orphan.Show().Stopped == "" {
			t.Fatalf("%s: %d attempts, and the team lacks %+v", format, w.attempts, orphan)
		}
		if err := w.team.Adopt(w.now, orphan, "ann", "member", 7); err != nil {
			t.Fatal(err)
		}
		w.pass(2 * time.Minute)
		if w.attempts == 0 || w.team.Unreplaced() != nil || len(w.team.All()) != 1 || w.team.Hook("chat").User != "ann" {
			t.Errorf("%s: after the adoption, %d attempts and the hooks %+v", format, w.attempts, w.team.All())
		}
	}
}

func TestOnlyTheSamePurposeReplaces(t *testing.T) {
	w := newWorld(api.Slack)
	w.review(Never)
	_ = w.team.Add(w.now, &Hook{Name: "heartbeat", Format: api.Heartbeat})
	if w.team.Unreplaced() == nil {
		t.Error("a heartbeat replaces a chat")
	}
	_ = w.team.Add(w.now, &Hook{Name: "chat", Format: api.Ntfy})
	if h := w.team.Unreplaced(); h != nil || len(w.team.Orphans) > 0 {
		t.Errorf("the team lacks %+v, and has the orphans %+v", h, w.team.Orphans)
	}
}

// TestNoticesWaitForLockedAccount checks that nothing but the news of a pause reaches a locked account, and that nothing is lost.
func TestNoticesWaitForLockedAccount(t *testing.T) {
	w := newWorld(api.Slack)
	w.down("shop/db")
	w.alerts["pause"] = api.Alert{Topic: api.Paused, Subject: "cluster", Title: "The cluster is paused"}
	for _, step := range []struct {
		permit Permit
		want   string
	}{{NotNow, ""}, {OnlyPause, "is paused"}, {Everything, "is down"}} {
		w.got = nil
		w.review(step.permit)
		w.pass(5 * time.Minute)
		got := strings.Join(w.got, "\n")
		for _, text := range []string{"is paused", "is down"} {
			if strings.Contains(got, text) != (text == step.want) {
				t.Errorf("with the permit %d, the receiver got %q, want only %q", step.permit, got, step.want)
			}
		}
	}
}
