package tenant

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/wire/ingress"
	"mezzo/internal/httpcall"
	"mezzo/internal/pause"
	"mezzo/internal/sorted"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/core/state"
)

// visitsAtOnce limits the requests to replicas that one submission has under way.
const visitsAtOnce = 32

// examineSites finds out what the core must know about sites before some services of a project change. next returns their new specs,
// and runs in the tenant's goroutine. The slow parts run in the caller's. A dry run sends no request to a replica.
//
// Errors: errs.Unavailable; those of Set.with.
func (set *Set) examineSites(
	ctx context.Context, scope api.Scope, dryRun bool, next func(*tenant) []*spec.Service,
) (state.SiteFacts, error) {
	team, project := scope.Team, scope.Project
	var visits []state.Visit
	err := set.with(ctx, team, func(one *tenant) error {
		if !dryRun {
			visits = one.core.Visits(project, next(one))
		}
		return nil
	})
	var facts state.SiteFacts
	if err == nil {
		facts.Answers = set.askReplicas(ctx, visits)
		facts.Silent = silentNames(visits, facts.Answers)
		if ctx.Err() != nil { // A release must not begin without the answers just because its client has left.
			err = fmt.Errorf("ask the sites' replicas: %w: %w", ctx.Err(), errs.Unavailable)
		}
	}
	return facts, err
}

// silentNames returns state.SiteFacts.Silent.
func silentNames(visits []state.Visit, answers []state.Answer) []string {
	silent := map[string]bool{}
	for _, v := range visits {
		silent[v.Route.Name] = true
	}
	for _, a := range answers {
		if !a.IsPreview {
			delete(silent, a.Route.Name)
		}
	}
	return sorted.Keys(silent)
}

// askReplicas has the agents request "/" from their replicas, and returns the answers that arrive in time. One good answer is enough
// for a host name, so a replica that hangs, or whose agent is down, delays nothing.
func (set *Set) askReplicas(ctx context.Context, visits []state.Visit) (answers []state.Answer) {
	ctx, cancel := context.WithTimeout(ctx, ingress.VisitTimeout+time.Second)
	defer cancel()
	type question struct {
		ctx    context.Context
		settle context.CancelFunc
	}
	byName := map[string]question{}
	statuses, slots := make([]int, len(visits)), make(chan struct{}, visitsAtOnce)
	var running supervise.Group
	for i, v := range visits {
		q, isShared := byName[v.Route.Name]
		if !isShared || v.IsPreview {
			q.ctx, q.settle = context.WithCancel(ctx)
		}
		if !v.IsPreview {
			byName[v.Route.Name] = q
		}
		slots <- struct{}{}
		running.Go(ctx, func() {
			defer func() { <-slots }()
			if statuses[i] = set.askReplica(q.ctx, v); sites.IsGoodAnswer(statuses[i]) {
				q.settle()
			}
		})
	}
	running.Wait()
	for i, status := range statuses {
		if status != 0 {
			answers = append(answers, state.Answer{Visit: visits[i], IsGood: sites.IsGoodAnswer(status)})
		}
	}
	return answers
}

// askReplica returns the status with which a replica answers, or 0. It waits for an agent that has not found a new leader yet.
func (set *Set) askReplica(ctx context.Context, v state.Visit) int {
	body, _ := json.Marshal(ingress.Visit{Address: v.Address, Route: v.Route}) // it has only strings and a number
	request := httpcall.Request{
		Path: ingress.VisitPath, Header: http.Header{"Content-Type": {"application/json"}}, Body: body, MaxBytes: 1 << 10,
	}
	agent, err := set.deps.Observer.Locate(ctx, volumes.Place{Agent: v.Agent})
	for err != nil && pause.For(ctx, time.Second/2) == nil {
		agent, err = set.deps.Observer.Locate(ctx, volumes.Place{Agent: v.Agent})
	}
	var answer ingress.Answer
	if err == nil {
		_ = set.deps.Steps.Decode(ctx, agent, request, &answer) // the status stays 0
	}
	return answer.Status
}

// examineSubmission is examineSites for a valid submission. It examines nothing if neither the team nor the project has a site.
func (set *Set) examineSubmission(ctx context.Context, team string, p *spec.Project, dryRun bool) (state.SiteFacts, error) {
	var specs []*spec.Service
	hasSites := len(set.deps.Names.Of(team)) > 0
	for i := range p.Services {
		specs, hasSites = append(specs, &p.Services[i]), hasSites || len(p.Services[i].Task.Hosts()) > 0
	}
	if !hasSites {
		return state.SiteFacts{}, nil
	}
	return set.examineSites(ctx, api.Scope{Team: team, Project: p.Name}, dryRun, func(*tenant) []*spec.Service { return specs })
}

// know gives the core some facts about sites, until the caller calls forget.
func (t *tenant) know(facts state.SiteFacts) (forget func()) {
	t.core.SetSiteFacts(facts)
	return func() { t.core.SetSiteFacts(state.SiteFacts{}) }
}
