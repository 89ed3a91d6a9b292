package store

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// ListTeams serves GET /teams.
func (a *API) ListTeams(w http.ResponseWriter, r *http.Request) {
	policy, c, manages := a.guard.Policy(), guard.Caller(r.Context()), a.manages(r)
	list := accounts.Teams{Teams: []accounts.Team{}, Open: a.store == nil}
	for _, name := range policy.AllTeams() {
		team := accounts.Team{Name: name}
		if a.store != nil && (manages || c.Owner() != "" && policy.IsMember(c, name)) {
			team.Members = a.store.state().Members(name)
		}
		if manages || policy.KnowsTeam(c, name) {
			list.Teams = append(list.Teams, team)
		}
	}
	respond(w, list, nil)
}

// ChangeTeam serves POST /teams.
func (a *API) ChangeTeam(w http.ResponseWriter, r *http.Request) {
	var c accounts.TeamChange
	if !a.hasStore(w) || !a.guard.Allow(w, r, manageAccess) || !decodeCall(w, r, &c) {
		return
	}
	members := slices.Compact(slices.Sorted(slices.Values(c.Members)))
	what := audit.Do(c.Do, "team", c.Name).In(c.Name).With("members", members).With("reuse", c.Reuse)
	var change directory.Change
	var err error
	switch c.Do {
	case accounts.Add:
		change = directory.All(directory.AddTeam(c.Name), directory.Join(c.Name, members...))
		if c.Reuse {
			err = a.forgetRemoved(r.Context(), c.Name)
		} else {
			change = directory.All(directory.CheckNewTeam(c.Name), change)
		}
	case accounts.Join:
		change = directory.Join(c.Name, members...)
	case accounts.Leave:
		change = directory.Leave(c.Name, members...)
	case accounts.Remove:
		change = directory.RemoveTeam(c.Name)
		if c.Name != teams.Default && a.store.state().HasTeam(c.Name) { // otherwise the change says what is wrong
			err = a.guard.Release(r.Context(), guard.Caller(r.Context()), c.Name)
		}
	default:
		err = fmt.Errorf(`"do" is %.20q: want add, remove, join or leave: %w`, c.Do, errs.Invalid)
	}
	if err == nil {
		err = a.change(r, change, what)
	}
	respond(w, accounts.Team{Name: c.Name, Members: a.store.state().Members(c.Name)}, err)
}

// forgetRemoved removes the webhooks, events and ended jobs of a removed team before its name is used again. The removal leaves
// them if a member has added them in its last moment.
func (a *API) forgetRemoved(ctx context.Context, team string) error {
	if !slices.Contains(a.store.state().RemovedTeams, team) {
		return nil
	}
	return a.guard.Forget(ctx, team)
}

// firstTeams returns the teams that a new login joins. named is nil if the request leaves that to the cluster.
//
// Errors: errs.Invalid if the cluster has several teams to choose from.
func firstTeams(s *directory.State, level access.Level, named []string) ([]string, error) {
	switch {
	case named != nil:
		return named, nil
	case len(s.Teams) > 0 && level != access.Framework:
		return nil, fmt.Errorf("this cluster has several teams: choose one of `mezzo team ls` with --team, or add --no-team: %w", errs.Invalid)
	}
	return s.FirstTeams(level), nil
}

// changeQuestion is the body of POST /access/change. The agent has authenticated the caller.
type changeQuestion struct {
	Principal string       `json:"principal"`
	Level     access.Level `json:"access,omitempty"`
	Input     access.Input `json:"input"`
}

// changeAnswer is the answer to a changeQuestion.
type changeAnswer struct {
	Allowed bool   `json:"allowed"`
	Refusal string `json:"refusal,omitempty"`
}

// CheckChange serves POST /access/change on the leader.
func (a *API) CheckChange(w http.ResponseWriter, r *http.Request) {
	var q changeQuestion
	if a.peer(w, r, authority.Agent) == "" || !decode(w, r, maxClientBytes, &q) {
		return
	}
	err := a.guard.CheckChange(r.Context(), access.Caller{Principal: q.Principal, Level: q.Level}, q.Input)
	if errors.Is(err, errs.Forbidden) {
		respond(w, changeAnswer{Refusal: errs.Text(err)}, nil)
		return
	}
	respond(w, changeAnswer{Allowed: true}, err)
}

// electionPatience is how long Mirror.CheckChange waits for a leader, so that a failover does not end the input of a run.
const electionPatience = 20 * time.Second

// CheckChange implements guard.Inputs. Only the leader knows the services that have no task at this moment.
func (m *Mirror) CheckChange(ctx context.Context, c access.Caller, in access.Input) error {
	question := changeQuestion{Principal: c.Owner(), Level: c.Level, Input: in}
	ctx, cancel := context.WithTimeout(ctx, electionPatience)
	defer cancel()
	ask := func(ctx context.Context, master string) (a changeAnswer, err error) {
		err = post(ctx, m.client, master, "/access/change", question, &a)
		return a, err
	}
	a, err := liveness.First(ctx, m.masters(), ask)
	for retry := liveness.NewRetry(backoff.Cluster); err != nil && pause.For(ctx, retry.Next()) == nil; {
		a, err = liveness.First(ctx, m.masters(), ask)
	}
	switch {
	case err != nil:
		m.cfg.Log.Debug("no master has checked a change", "err", err)
		return fmt.Errorf("the agent can't ask the leader whether you may change this %s; try again: %w", in.Kind, errs.Unavailable)
	case !a.Allowed:
		return fmt.Errorf("%s: %w", a.Refusal, errs.Forbidden)
	}
	return nil
}
