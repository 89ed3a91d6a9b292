package tenant

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/secrets"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/teams"
)

// This file has the only code of the scheduler that reads secrets from the vault. It copies a project's variables into a request,
// and it finds the secrets that a plan changes. No value leaves it in an answer or an error.

// joinVariables puts the values of the team's variables into the secrets of some tasks that c has sent.
//
// Errors: errs.Forbidden; errs.Invalid; those of Master.Secret.
func (set *Set) joinVariables(c access.Caller, team string, tasks ...*spec.Task) error {
	principal, known := teams.Principal(team), map[string][]byte{}
	return spec.JoinParts(tasks, api.MaxRequestBytes, func(secret string) ([]byte, error) {
		if value, ok := known[secret]; ok {
			return value, nil
		}
		if d := set.deps.Guard.Policy().Decide(c, access.Need{Action: access.UseSecrets, Object: access.Secret(principal, secret)}); !d.Allowed {
			return nil, fmt.Errorf("%s: %w", d.Refusal(), errs.Forbidden)
		}
		value, err := set.deps.Master.Secret(principal, secret)
		if errors.Is(err, errs.NotFound) {
			project, name, _ := spec.ParseVariableSecret(secret)
			return nil, failure.NotFound.Errorf("project %s has no variable %s; store it with `mezzo variables set`: %w",
				project, name, errs.Invalid)
		}
		known[secret] = value
		return value, err
	})
}

// checkSeesVariables refuses a submission of c if a rule hides a variable of the project from c. Its client may then have taken the
// value from its own machine. A job of no project always passes.
//
// Errors: errs.Forbidden; errs.Unavailable.
func (set *Set) checkSeesVariables(ctx context.Context, c access.Caller, scope api.Scope) error {
	policy, principal := set.deps.Guard.Policy(), teams.Principal(scope.Team)
	if scope.Project == "" || !set.cfg.HasVault || policy.AllowsAllObjects(c, access.ViewSecrets) {
		return nil
	}
	resp, err := set.deps.Cluster.Call(ctx, access.Caller{Principal: principal}, &master.Call{Type: master.Call_GET_SECRETS.Enum()})
	if err != nil {
		return fmt.Errorf("list the variables: %s: %w", errs.Text(err), errs.Unavailable)
	}
	for _, s := range resp.GetGetSecrets().GetSecrets() {
		project, _, _ := spec.ParseVariableSecret(s.GetName())
		if project == scope.Project && !policy.Allows(c, access.Need{Action: access.ViewSecrets, Object: access.Secret(principal, s.GetName())}) {
			return fmt.Errorf("project %s has stored variables that %s may not list, and values from that user's machine would replace them; "+
				"ask an admin for the permission view_secrets: %w", project, c, errs.Forbidden)
		}
	}
	return nil
}

// maxComparedBytes limits the stored values that one plan decrypts and parses. Its further differences stay api.SecretUnsure.
const maxComparedBytes = 16 << 20

// compareSecrets returns the differences of the plan's changes, without the secrets whose values stay the same. The core can't
// tell, because the variables of a service share one secret. Call it before the core applies p. values are those of p.Seal.
func (t *tenant) compareSecrets(plan api.Plan, p *spec.Project, values map[string][]byte) map[string][]api.Difference {
	exact, stored, budget := map[string][]api.Difference{}, map[string][]byte{}, maxComparedBytes
	valueOf := func(s *spec.Secret) (value []byte, ok bool) {
		r, sealed := t.storedSecret(s.Name)
		whole, isNew := values[s.Name]
		switch {
		case budget < 0 || !isNew && !sealed: // a plan must not reveal anything about another secret
			return nil, false
		case isNew:
		case r.Plain:
			whole = r.Value
		case stored[s.Name] != nil:
			whole = stored[s.Name]
		default:
			var err error
			if whole, err = t.set.deps.Master.Secret(t.principal(), s.Name); err != nil {
				budget = -1
				return nil, false
			}
			stored[s.Name] = whole
		}
		budget -= len(whole)
		value, err := secrets.Pick(whole, s.Key)
		return value, err == nil
	}
	for _, c := range plan.Changes {
		old, next := t.core.Spec(p.Name, c.Service), p.Service(c.Service)
		if old == nil || next == nil || !slices.ContainsFunc(c.Differences, func(d api.Difference) bool { return d.New == api.SecretUnsure }) {
			continue
		}
		var kept []api.Difference
		for _, d := range c.Differences {
			if a, b := old.Task.SecretAt(d.Field), next.Task.SecretAt(d.Field); a != nil && b != nil {
				was, oldKnown := valueOf(a)
				is, newKnown := valueOf(b)
				if oldKnown && newKnown && bytes.Equal(was, is) {
					continue
				} else if oldKnown && newKnown {
					d.New = api.SecretChanged
				}
			}
			kept = append(kept, d)
		}
		exact[c.Service] = kept
	}
	return exact
}
