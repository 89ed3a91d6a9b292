package services

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/volumes"
	"mezzo/components/services/core/event"
	"mezzo/components/services/steps"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// newRunner returns the Runner for the steps on a team's volumes.
func newRunner(t *term, team string) *steps.Runner {
	return steps.New(t.ctx, steps.Config{
		Team: team, Repositories: t.deps.Repositories, HTTP: t.stepClient, TLS: t.deps.AgentTLS != nil, Locate: t.observer.locate,
	})
}

// newStepClient returns a client that keeps its connections, because it asks about each step again and again.
func newStepClient(d Deps) *http.Client { return httpcall.Direct(liveness.Transport(d.AgentTLS)) }

// observeBucket passes the bucket for new snapshots to the core, if it has changed.
func observeBucket(t *tenant) {
	if t.term.deps.Repositories == nil {
		return
	}
	if bucket := t.term.deps.Repositories.Bucket(); bucket != t.bucket {
		t.bucket = bucket
		t.handle(event.Bucket{S3: bucket})
	}
}

// locate returns "HOST:PORT" of a registered agent. If the ID is unknown, it takes the agent with the same host and port.
//
// Errors: errs.Unavailable.
func (o *observer) locate(ctx context.Context, p volumes.Place) (string, error) {
	var found *master.Response_GetAgents_Agent
	for _, a := range o.agents(ctx).GetAgents() {
		at := placeOf(a)
		if at.Agent == p.Agent || found == nil && at.Host == p.Host && at.Port == p.Port {
			found = a
		}
	}
	if found == nil {
		return "", fmt.Errorf("it is not registered: %w", errs.Unavailable)
	}
	_, addr, _ := strings.Cut(found.GetPid(), "@")
	return addr, nil
}
