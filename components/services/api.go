package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/refusal"
	"mezzo/api/resources"
	api "mezzo/api/services"
	"mezzo/components/services/core"
	"mezzo/internal/httpserve"
)

// endpoint is one path of the API.
type endpoint struct {
	method string
	// serve returns the answer, or nil if it has written one itself.
	serve func(t *term, w http.ResponseWriter, r *http.Request) (any, error)
}

func endpointAt(path string) (e endpoint, ok bool) {
	switch path {
	case api.Path:
		return endpoint{http.MethodGet, (*term).serveStatus}, true
	case api.PlanPath, api.SubmitPath:
		return endpoint{http.MethodPost, func(t *term, w http.ResponseWriter, r *http.Request) (any, error) {
			return t.serveSubmission(w, r, path == api.PlanPath)
		}}, true
	case api.CommandPath:
		return endpoint{http.MethodPost, (*term).serveCommand}, true
	case api.VersionsPath:
		return endpoint{http.MethodGet, (*term).serveVersions}, true
	case api.RunsPath:
		return endpoint{http.MethodGet, (*term).serveRuns}, true
	case api.VolumesPath:
		return endpoint{http.MethodGet, (*term).serveVolumes}, true
	case api.EventsPath:
		return endpoint{http.MethodGet, (*term).serveEvents}, true
	case api.TraefikPath:
		return endpoint{http.MethodGet, (*term).serveTraefik}, true
	case api.PrometheusPath:
		return endpoint{http.MethodGet, (*term).servePrometheus}, true
	case api.MetricsPath:
		return endpoint{http.MethodGet, (*term).serveMetrics}, true
	}
	return endpoint{}, false
}

// ServeHTTP serves api.Path and the paths below it. The master's guard must have admitted the request.
func (s *Scheduler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := httpserve.Normalize(r.URL.Path, "/master")
	e, known := endpointAt(path)
	current := s.current.Load()
	switch {
	case !known:
		s.refuse(w, r, fmt.Errorf("no page at %.200s; docs/services-api.md lists the paths: %w", path, errs.NotFound))
	case r.Method != e.method:
		w.Header().Set("Allow", e.method)
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting %s, not %.20s", e.method, r.Method)
	case current == nil && slices.Contains(FollowerPaths(), path):
		s.forward(w, r)
	case current == nil:
		s.refuse(w, r, errNotLeading)
	default:
		answer, err := e.serve(current, w, r)
		if err == nil && answer != nil {
			err = httpserve.JSON(w, r, answer)
		}
		if err != nil {
			s.refuse(w, r, err)
		}
	}
}

// refuse answers a request that has failed.
func (s *Scheduler) refuse(w http.ResponseWriter, r *http.Request, err error) {
	status := httpserve.Status(refusal.Own, err)
	if status == http.StatusServiceUnavailable && !errors.As(err, new(*uncertainError)) {
		w.Header().Set("Retry-After", "1") // nothing has changed
	}
	if status == http.StatusForbidden {
		s.guard.AuditRefusal(r, errs.Text(err))
	}
	var all problems
	all.add("", err)
	httpserve.RefuseWith(w, status, all.refusal)
}

// maxScopeBytes limits each name in a Scope.
const maxScopeBytes = 255

// authorize fills in the default principal of a scope, and checks that the caller of r may do something with its services.
//
// Errors: errs.Invalid; errs.Forbidden.
func (t *term) authorize(r *http.Request, scope *api.Scope, a access.Action) error {
	c := guard.Caller(r.Context())
	scope.Principal = cmp.Or(scope.Principal, c.Owner())
	if scope.Principal == api.Anonymous {
		scope.Principal = ""
	}
	if max(len(scope.Principal), len(scope.Role), len(scope.Project), len(scope.Service)) > maxScopeBytes {
		return fmt.Errorf("a principal, role, project or service has more than %d bytes: %w", maxScopeBytes, errs.Invalid)
	}
	if scope.Principal == api.Everyone && a == access.ViewServices {
		return nil // the answer is filtered
	}
	if d := t.guard.Policy().Decide(c, access.Need{Action: a, Object: access.Services(scope.Principal)}); !d.Allowed {
		return fmt.Errorf("%s: %w", d, errs.Forbidden)
	}
	return nil
}

// readChange decodes the body of a POST. The caller must call done when it no longer needs the result.
func (t *term) readChange(w http.ResponseWriter, r *http.Request, into any) (done func(), err error) {
	done, err = t.bodies.Enter(r.Context(), guard.Caller(r.Context()).Owner())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Unavailable)
	}
	if err := readBody(w, r, into); err != nil {
		done()
		return nil, err
	}
	// The login may have ended while the body arrived.
	if cause := context.Cause(r.Context()); cause != nil {
		done()
		return nil, fmt.Errorf("%s: %w", errs.Text(cause), errs.Forbidden)
	}
	return done, nil
}

// tenantOf returns the tenant of a project, which need not exist yet. The scope has its principal.
//
// Errors: errs.Invalid; errs.Conflict; errs.Unavailable.
func (t *term) tenantOf(ctx context.Context, scope api.Scope) (tenantID, error) {
	id := tenantID{scope.Principal, cmp.Or(scope.Role, resources.DefaultRole)}
	// A project stays in its role, because its volumes would be empty in another one.
	err := t.each(ctx, func(other tenantID) bool { return other.principal == id.principal && other != id }, func(other *tenant) error {
		if len(other.core.Projects(time.Now(), scope.Project, "")) == 0 && len(other.core.Volumes(scope.Project)) == 0 {
			return nil
		}
		if scope.Role != "" {
			return fmt.Errorf("project %s has services or volumes in role %s; use that role, or another name: %w",
				scope.Project, other.id.role, errs.Conflict)
		}
		id.role = other.id.role
		return nil
	})
	if err != nil {
		return tenantID{}, err
	}
	return id, resources.ValidateRole(id.role)
}

func (t *term) serveSubmission(w http.ResponseWriter, r *http.Request, dryRun bool) (any, error) {
	var s api.Submission
	done, err := t.readChange(w, r, &s)
	if err != nil {
		return nil, err
	}
	defer done()
	scope := api.Scope{Principal: s.Principal, Role: s.Role, Project: s.Project.Name}
	if err := t.authorize(r, &scope, access.ManageServices); err != nil {
		return nil, err
	}
	if scope.Project == "" {
		return nil, fmt.Errorf("the project has no name: %w", errs.Invalid)
	}
	id, err := t.tenantOf(r.Context(), scope)
	if err != nil {
		return nil, err
	}
	if roles := t.cfg.Roles; len(roles) > 0 && id.role != resources.DefaultRole && !slices.Contains(roles, id.role) {
		return nil, fmt.Errorf("role %s is not one of the masters' --roles: %w", id.role, errs.Invalid)
	}
	s.Project.SetDefaults()
	invalid := s.Project.Validate()
	var plan api.Plan
	err = t.with(r.Context(), id, func(one *tenant) (err error) {
		plan, err = one.submit(t.ctx, guard.Caller(r.Context()), &s, invalid, dryRun)
		return err
	})
	if err == nil && dryRun {
		plan.Warnings = append(plan.Warnings, core.Oversized(&s.Project, t.observer.agents(r.Context()))...)
	}
	if err == nil && !dryRun {
		t.audit(r, "submit", plan)
	}
	return plan, err
}

func (t *term) serveCommand(w http.ResponseWriter, r *http.Request) (any, error) {
	var command api.Command
	done, err := t.readChange(w, r, &command)
	if err != nil {
		return nil, err
	}
	defer done()
	if err := t.authorize(r, &command.Scope, access.ManageServices); err != nil {
		return nil, err
	}
	if command.Project == "" {
		return nil, fmt.Errorf("the command names no project: %w", errs.Invalid)
	}
	id, err := t.tenantOf(r.Context(), command.Scope)
	if err != nil {
		return nil, err
	}
	c := guard.Caller(r.Context())
	var plan api.Plan
	switch command.Verb {
	case api.RemoveVolume:
		plan, err = t.removeVolume(r.Context(), c, id, command)
	case api.UseVolume:
		plan, err = t.useVolume(r.Context(), c, id, command)
	default:
		err = t.with(r.Context(), id, func(one *tenant) (err error) {
			plan, err = one.command(t.ctx, c, command)
			return err
		})
	}
	if err == nil && !command.DryRun {
		t.audit(r, strings.TrimSpace(fmt.Sprintf("%s %.200s", command.Verb, command.Volume)), plan)
	}
	return plan, err
}

// audit writes the audit line of a change.
func (t *term) audit(r *http.Request, what string, p api.Plan) {
	var changed []string
	for _, c := range p.Changes {
		if c.Action != api.Unchanged {
			changed = append(changed, c.Service)
		}
	}
	t.guard.AuditChange(r, fmt.Sprintf("%s in project %s of %q, role %s, revision %d; services: %.1000s",
		what, p.Project, p.Principal, p.Role, p.Revision, strings.Join(changed, " ")))
}
