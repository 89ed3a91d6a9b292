package services

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/secrets"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/uploads"
	"mezzo/components/services/export"
	"mezzo/components/services/taskinfo"
)

// problems collects the reasons to refuse a request. As an error it has the class of the first one.
type problems struct {
	refusal api.Refusal
	class   error
}

func (p *problems) Error() string { return p.refusal.Error() }

func (p *problems) Unwrap() []error { return []error{&p.refusal, p.class} }

// add adds the problems in err, which may be nil. service may be empty.
func (p *problems) add(service string, err error) {
	if err == nil {
		return
	}
	found := []api.Problem{{Service: service, Message: errs.Text(err)}}
	if refusal, ok := errors.AsType[*api.Refusal](err); ok {
		found = refusal.Problems
	}
	for _, problem := range found {
		if len(p.refusal.Problems) < api.MaxProblems && !slices.Contains(p.refusal.Problems, problem) {
			p.refusal.Problems = append(p.refusal.Problems, problem)
		}
	}
	if p.class == nil || errors.Is(err, errs.Unavailable) { // the other problems may be its consequences
		p.class = err
	}
}

// err returns nil if there is no problem.
func (p *problems) err() error {
	if p.class == nil {
		return nil
	}
	return p
}

// delegationFor returns the Delegation with which the tenant acts after a change by c. The owner's own changes renew it.
// Others can change the services of a tenant, but its tasks never get their permissions.
//
// Errors: errs.Forbidden.
func (t *tenant) delegationFor(c access.Caller) (access.Delegation, error) {
	switch {
	case c.Owner() == t.id.principal:
		return t.term.guard.Delegate(c, time.Now()), nil
	case !t.records.exists():
		return access.Delegation{}, fmt.Errorf("%q has no services in role %s, and must submit the first one itself: %w",
			t.id.principal, t.id.role, errs.Forbidden)
	}
	return t.header.Delegation, nil
}

// submit checks a submission of c, whose project has its defaults, and applies it unless dryRun is set.
//
// Errors: *problems, and nothing has changed; errNotSaved; errs.Unavailable.
func (t *tenant) submit(ctx context.Context, c access.Caller, s *api.Submission, invalid spec.Problems, dryRun bool) (api.Plan, error) {
	var found problems
	for _, p := range invalid {
		found.add(p.Service, fmt.Errorf("%s: %s: %w", p.Field, p.Message, errs.Invalid))
	}
	d, err := t.delegationFor(c)
	if err != nil {
		return api.Plan{}, err
	}
	values := s.Project.Seal(t.header.Salt)
	var plan api.Plan
	if len(invalid) == 0 {
		plan, err = t.core.Plan(*s)
		found.add("", err)
	}
	// A service that stays as it is needs no permission again.
	stays := map[string]bool{}
	for _, change := range plan.Changes {
		stays[change.Service] = change.Action == api.Unchanged
	}
	var changed []*spec.Service
	for i := range s.Project.Services {
		if service := &s.Project.Services[i]; !stays[service.Name] {
			changed = append(changed, service)
		}
	}
	if len(changed) > 0 {
		found.add("", t.checkSpace())
	}
	owner := t.review(ctx, d, s.Project.Name, changed, values, &found)
	t.reviewPorts(ctx, c, s.Project.Name, changed, &found)
	if !dryRun { // a client plans before it uploads
		t.keepUploads(ctx, changed, &found)
	}
	if err := found.err(); err != nil {
		return api.Plan{}, err
	}
	if !dryRun {
		t.delegate(d) // a sweep needs it, also if the rest fails
		if err := t.storeSecrets(ctx, owner, values); err != nil {
			return api.Plan{}, err
		}
		if plan, err = t.core.Submit(time.Now(), *s); err != nil {
			return api.Plan{}, err
		}
		t.adopt(d)
	}
	plan.Warnings = append(plan.Warnings, t.warnings(&s.Project, changed, values)...)
	return t.complete(plan), nil
}

// adopt prepares the tenant for a change that may launch tasks with d.
func (t *tenant) adopt(d access.Delegation) {
	t.delegate(d)
	t.header.TornDown = false
	t.dirty = true
}

func (t *tenant) complete(p api.Plan) api.Plan {
	p.Principal, p.Role = t.id.principal, t.id.role
	if p.Changes == nil {
		p.Changes = []api.Change{}
	}
	return p
}

// review adds the reasons why tasks of the services could not be launched with d, and returns the caller that would
// launch them. values has the secrets that are about to be stored.
func (t *tenant) review(
	ctx context.Context, d access.Delegation, project string, services []*spec.Service, values map[string][]byte, found *problems,
) access.Caller {
	owner, err := t.launcher(ctx, d)
	found.add("", err)
	permitted := err == nil
	framework := t.frameworkInfo()
	var vault map[string]bool // nil until it is needed
	for _, s := range services {
		info, err := taskinfo.Build(taskinfo.Launch{Task: "plan", Agent: "plan", Project: project, Service: s, Secret: taskinfo.Reference})
		for _, problem := range taskinfo.Problems(err) {
			found.add(s.Name, problem)
		}
		if !permitted {
			continue
		}
		needs := access.Launch(framework, info)
		for _, n := range needs {
			found.add(s.Name, t.require(owner, n))
		}
		for _, secret := range secrets.All(info) {
			found.add(s.Name, t.reviewSecret(ctx, owner, secret.GetReference(), values, &vault))
		}
	}
	return owner
}

// keepUploads protects the uploads of services from garbage collection, and adds a problem for each one that is missing.
func (t *tenant) keepUploads(ctx context.Context, services []*spec.Service, found *problems) {
	for _, s := range services {
		for _, ref := range taskinfo.Uploads(s) {
			found.add(s.Name, t.term.deps.Keep(ctx, uploads.Use{Owner: t.id.principal, Ref: ref}))
		}
	}
}

// reviewSecret returns why a task of owner could not get a secret, or nil. It fills vault if it needs the list.
func (t *tenant) reviewSecret(
	ctx context.Context, owner access.Caller, ref *v1.Secret_Reference, values map[string][]byte, vault *map[string]bool,
) (err error) {
	value, isNew := values[ref.GetName()]
	if r, stored := t.storedSecret(ref.GetName()); isNew || stored {
		if !t.term.deps.HasVault {
			return secrets.CheckValue(value)
		}
		object := access.Secret(t.id.principal, ref.GetName())
		if isNew && (!stored || r.Plain) {
			if err := t.require(owner, access.Need{Action: access.PutSecrets, Object: object}); err != nil {
				return err
			}
		}
		if err := t.require(owner, access.Need{Action: access.UseSecrets, Object: object}); err != nil {
			return err
		}
		return secrets.CheckValue(value)
	}
	object := access.Secret(secrets.Split(ref.GetName(), owner.Principal))
	if err := t.require(owner, access.Need{Action: access.UseSecrets, Object: object}); err != nil {
		return err
	}
	if *vault == nil {
		if *vault, err = t.vaultNames(ctx, owner); err != nil {
			return err
		}
	}
	if !(*vault)[object.Value] && t.require(owner, access.Need{Action: access.ViewSecrets, Object: object}) == nil {
		return fmt.Errorf("there is no secret %.200q; store it with `mezzo secret put`: %w", ref.GetName(), errs.Invalid)
	}
	return nil
}

// warnings returns what the user should know about an acceptable submission.
func (t *tenant) warnings(p *spec.Project, changed []*spec.Service, values map[string][]byte) (all []string) {
	if len(values) > 0 && !t.term.deps.HasVault {
		all = append(all, "the masters run without --tls, so they store this project's secrets unencrypted")
	}
	if slices.ContainsFunc(changed, export.UsesTraefik) {
		all = append(all, fmt.Sprintf("the Traefik labels of %s take effect in a Traefik whose HTTP provider reads %s; see docs/traefik.md",
			p.Name, api.TraefikPath))
	}
	return all
}

// command checks a command of c, and applies it unless it is a dry run.
//
// Errors: *problems, and nothing has changed; errs.Forbidden; errs.Unavailable.
func (t *tenant) command(ctx context.Context, c access.Caller, command api.Command) (api.Plan, error) {
	launched := t.launchedBy(command)
	var d access.Delegation
	if len(launched) > 0 { // stopping tasks needs no delegation, so it still works after a revocation
		var err error
		if d, err = t.delegationFor(c); err != nil {
			return api.Plan{}, err
		}
		var found problems
		if command.Verb == api.Restart || command.Verb == api.Scale || command.Verb == api.Rollback {
			found.add("", t.checkSpace())
		}
		t.review(ctx, d, command.Project, launched, nil, &found)
		if err := found.err(); err != nil {
			return api.Plan{}, err
		}
	}
	if command.DryRun {
		return t.planCommand(command)
	}
	plan, err := t.core.Command(time.Now(), command)
	if err != nil {
		return api.Plan{}, err
	}
	if len(launched) > 0 {
		t.adopt(d)
	}
	t.dirty = true
	return t.complete(plan), nil
}

// planCommand returns what a command would change.
func (t *tenant) planCommand(command api.Command) (api.Plan, error) {
	plan, err := t.core.PlanCommand(command)
	if err != nil {
		return api.Plan{}, err
	}
	return t.complete(plan), nil
}

// launchedBy returns the descriptions from which a command could launch tasks.
func (t *tenant) launchedBy(command api.Command) (all []*spec.Service) {
	if command.Verb == api.Down || command.Verb == api.RemoveVolume {
		return nil
	}
	for _, p := range t.core.Projects(time.Now(), command.Project, command.Service) {
		for _, s := range p.Services {
			if command.Verb == api.Scale && command.Replicas != nil && *command.Replicas <= s.Desired {
				continue
			}
			versions := t.core.Versions(p.Name, s.Name)
			i := slices.IndexFunc(versions, func(v api.Version) bool { return v.Current })
			if command.Verb == api.Rollback {
				i = slices.IndexFunc(versions, func(v api.Version) bool {
					return v.Number == command.Version || command.Version == 0 && v.Number < s.Version
				})
			}
			if i >= 0 { // otherwise the core refuses the command
				all = append(all, &versions[i].Spec)
			}
		}
	}
	return all
}
