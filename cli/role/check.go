package role

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/quota"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/known"
)

// checkQuotaNames returns an error if a quota is for an unknown role or resource. old is the role's present quota. An amount
// that stays as it is needs no check, so the command can be repeated while the only machine with that resource is down.
func checkQuotaNames(ctx context.Context, op *cmdutil.Operator, config *quota.QuotaConfig, old *roleQuota) error {
	names, err := known.Load(ctx, op)
	if err != nil {
		return err
	}
	if err := names.CheckRole(config.GetRole()); err != nil {
		return unlessForbidden(ctx, op, "update_quotas", config.GetRole(), forRoleToCome(err))
	}
	for _, name := range slices.Concat(changedAmounts(config.Guarantees, old.Guarantee), changedAmounts(config.Limits, old.Limit)) {
		if err := names.CheckResource(name); err != nil {
			return unlessForbidden(ctx, op, "update_quotas", config.GetRole(),
				fmt.Errorf("%w; for a machine that has yet to join, add --force", err))
		}
	}
	return nil
}

// changedAmounts returns the sorted names of the resources that are new in next, or have another amount than in old.
func changedAmounts(next map[string]*v1.Value_Scalar, old map[string]float64) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(next)), func(name string) bool {
		amount, had := old[name]
		return had && amount == next[name].GetValue()
	})
}

// checkWeightNames returns an error if one of the roles is unknown.
func checkWeightNames(ctx context.Context, op *cmdutil.Operator, roles []string) error {
	names, err := known.Load(ctx, op)
	if err != nil {
		return err
	}
	for _, role := range roles {
		if err := names.CheckRole(role); err != nil {
			return unlessForbidden(ctx, op, "update_weights", role, forRoleToCome(err))
		}
	}
	return nil
}

// forRoleToCome adds the next step to the error for an unknown role.
func forRoleToCome(err error) error {
	if failure.Of(err) != failure.NotFound {
		return err
	}
	return fmt.Errorf("%w; for the role of a framework that has yet to register, add --force", err)
}

// unlessForbidden returns unknown, or nil if the caller may not perform the action on the role anyway. The master then refuses the
// call, and names the true cause: such a caller may not even see the role, and --force would not help.
func unlessForbidden(ctx context.Context, op *cmdutil.Operator, action, role string, unknown error) error {
	var answer accounts.Answer
	me, err := op.Identity(ctx)
	if err == nil {
		err = op.Exchange(ctx, "/acls/test", accounts.Question{Principal: me.Principal, Action: action, Object: role}, &answer)
	}
	if err == nil && !answer.Allowed && me.LocalUser == "" {
		return nil
	}
	return unknown
}
