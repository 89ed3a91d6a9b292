package clusterfile

// Rules can deny an admin single actions. The checks of this file find that before it hides a setting, or stops a plan halfway.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"mezzo/access"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/clusterspec"
)

// denial returns why the caller may not perform an action on an object, or "". An empty object stands for all.
func (r *reader) denial(ctx context.Context, action access.Action, object string) (string, error) {
	q := accounts.Question{Principal: cmp.Or(r.Caller.Principal, r.Caller.LocalUser), Action: string(action), Object: object}
	if r.Caller.Principal == "" { // a trusted user of the machine, without a token
		q.Access = string(access.Admin)
	}
	var answer accounts.Answer
	if err := r.ask(ctx, "/acls/test", q, &answer); err != nil || answer.Allowed {
		return "", err
	}
	return answer.Reason, nil
}

// caller finds out who the caller is. It fails if rules hide roles from the caller, because their quotas would seem not to exist.
func (r *reader) caller(ctx context.Context) (err error) {
	if r.Caller, err = r.op.Identity(ctx); err != nil {
		return err
	}
	for _, action := range []access.Action{access.ViewRoles, access.GetQuotas} {
		if why, err := r.denial(ctx, action, ""); err != nil {
			return err
		} else if why != "" {
			return failure.Forbidden.Errorf("you can't see all quotas and weights: %s; an admin can change that with `mezzo acl allow`", why)
		}
	}
	return nil
}

// checkPermissions adds a problem to a plan for each step that the caller may not take now.
func (r *reader) checkPermissions(ctx context.Context, plan *clusterspec.Plan) error {
	mayAll := map[access.Action]bool{}
	for i := range plan.Steps {
		s := &plan.Steps[i]
		action, objects := needs(s)
		for _, object := range objects {
			if _, isKnown := mayAll[action]; !isKnown {
				why, err := r.denial(ctx, action, "")
				mayAll[action] = err == nil && why == "" // the next question reports an error
			}
			if mayAll[action] {
				break
			}
			why, err := r.denial(ctx, action, object)
			if err != nil {
				return fmt.Errorf("check your permissions: %w", err)
			}
			if why != "" {
				plan.Problems = append(plan.Problems, clusterspec.Problem{Line: s.Line, Text: s.What + ": " + why, Reason: failure.Forbidden})
			}
		}
	}
	return nil
}

// needs returns the permission that a step needs besides manage_access, with its objects.
func needs(s *clusterspec.Step) (access.Action, []string) {
	switch {
	case s.Quotas != nil:
		return access.UpdateQuotas, slices.Collect(maps.Keys(s.Quotas))
	case s.Weights != nil:
		return access.UpdateWeights, slices.Collect(maps.Keys(s.Weights))
	case s.QueueDefaults != nil:
		return access.UpdateQuotas, []string{s.QueueDefaults.Team}
	case s.AddWebhook != nil:
		return access.ManageServices, []string{s.AddWebhook.Team}
	case s.RemoveWebhook != nil:
		return access.ManageServices, []string{s.RemoveWebhook.Team}
	case s.Repository != nil:
		return access.ManageAuthority, []string{""}
	}
	return "", nil
}
