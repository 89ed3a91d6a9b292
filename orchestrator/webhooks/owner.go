package webhooks

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/mezzo/views"
	api "mezzo/api/mezzo/webhooks"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/webhooks/core"
)

// judge returns what the receiver of h may get now.
func (t *team) judge(h *core.Hook) core.Permit {
	owner := guard.Subscriber{Name: h.User, Level: access.Level(h.Level), Version: h.AccountsVersion}
	switch t.term.master.Guard().Standing(owner, t.name) {
	case guard.Entitled:
		return core.Everything
	case guard.Left:
		return core.Never
	case guard.Unconfirmed:
		if pause := t.term.deps.Pause(); pause != nil && pause.Witness != "" {
			return core.OnlyPause // The masters have paused by themselves, so no admin may know yet.
		}
	case guard.Locked:
	}
	return core.NotNow
}

// subscriber describes the caller of a request.
func (t *team) subscriber(ctx context.Context) guard.Subscriber {
	s := t.term.master.Guard().Subscriber(guard.Caller(ctx))
	s.Name = cmp.Or(s.Name, "anonymous")
	return s
}

// adopt gives a hook or an orphan of c to the caller of a request.
//
// Errors: those of core.Team.Adopt.
func (t *team) adopt(ctx context.Context, c *core.Team, h *core.Hook) error {
	s := t.subscriber(ctx)
	return c.Adopt(time.Now(), h, s.Name, string(s.Level), s.Version)
}

// Problems returns a problem for each team whose webhook has stopped, and which has no other one.
func (s *Server) Problems() (all []views.Problem) {
	t := s.current.Load()
	if t == nil || s.deps.Pause() != nil { // the pause needs attention itself
		return nil
	}
	var teams []*team
	supervise.Locked(&t.mu, func() { teams = slices.Collect(maps.Values(t.teams)) })
	for _, one := range teams {
		if h := one.unreplaced.Load(); h != nil {
			all = append(all, problemOf(h))
		}
	}
	return all
}

// problemOf describes a team's lack of the stopped webhook h.
func problemOf(h *api.Webhook) views.Problem {
	lacks := "gets no messages about its outages"
	if h.Format == api.Heartbeat {
		lacks = "sends no heartbeat"
	}
	return views.Problem{
		Title: "Team " + h.Team + " " + lacks, Detail: fmt.Sprintf("its webhook %s has stopped, because %s", h.Name, h.Stopped),
		Next: fmt.Sprintf("if the receiver is the team's, run `mezzo team webhooks adopt %s --team %s`; otherwise add another webhook, "+
			"or remove this one", h.Name, h.Team),
		Target: views.Ref{Kind: views.KindRole, ID: h.Team, Name: h.Team},
	}
}
