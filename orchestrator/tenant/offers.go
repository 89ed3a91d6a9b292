package tenant

import (
	"context"
	"errors"
	"slices"

	"mezzo/access"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// Commands returns which of some verbs the team would accept from c now, for the project or the service of a scope. It makes a dry run
// of each, so it has no rules of its own. It skips the surveys of Command, which only add questions and warnings to a plan.
//
// Errors: errs.Unavailable.
func (set *Set) Commands(ctx context.Context, c access.Caller, scope api.Scope, verbs []api.Verb) (api.Commands, error) {
	out := api.Commands{Verbs: []api.Verb{}, Releases: []uint64{}}
	var candidates []api.Command
	for _, verb := range verbs {
		candidates = append(candidates, api.Command{Verb: verb})
	}
	if slices.Contains(verbs, api.Rollback) {
		if err := set.Read(ctx, scope.Team, func(one View) error {
			for _, r := range one.Releases(scope) {
				candidates = append(candidates, api.Command{Verb: api.Rollback, Release: r.Number})
			}
			return nil
		}); err != nil {
			return out, err
		}
	}
	for _, command := range candidates { // The team can schedule between two of them.
		command.Scope, command.DryRun = scope, true
		var refusal error
		err := set.with(ctx, scope.Team, func(one *tenant) error {
			if command.Verb == api.Scale {
				command.Replicas = new(fewestReplicas(one.core.Spec(scope.Project, scope.Service)))
			}
			_, refusal = one.command(set.ctx, c, command)
			return nil
		})
		switch {
		case err != nil:
			return out, err
		case errors.Is(refusal, errs.Unavailable): // It is unknown, so the caller should ask again.
			return out, refusal
		case refusal != nil:
		case command.Release != 0:
			out.Releases = append(out.Releases, command.Release)
		default:
			out.Verbs = append(out.Verbs, command.Verb)
		}
	}
	return out, nil
}

// fewestReplicas returns the lowest number to which a service can be scaled. It exceeds no limit. s may be nil.
func fewestReplicas(s *spec.Service) int {
	if s == nil || s.Autoscale == nil {
		return 0
	}
	return s.Autoscale.Min
}

// KillPlan returns what the kill of a one-off job would do now.
//
// Errors: errs.NotFound.
func (v View) KillPlan(id string) (api.KillPlan, error) {
	plan, known := v.t.core.OneOffs().PlanKill(id)
	if !known {
		return plan, v.t.unknownJob(id)
	}
	v.t.addOwner(&plan.Job)
	return plan, nil
}

// SearchJobs returns the best one-off jobs that match some words in lower case; see batch.Queue.Search.
func (v View) SearchJobs(words []string, limit int) []api.OneOff {
	found := v.t.core.OneOffs().Search(words, limit)
	for i := range found {
		v.t.addOwner(&found[i])
	}
	return found
}
