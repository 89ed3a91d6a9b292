package upgrade

// A role could lend its guarantee in 0.3.0, and can't in this release. This file keeps an upgrade from ending that unasked.

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/wire/features"
	"mezzo/internal/sorted"
	"mezzo/master/registry"
	"mezzo/replog"
	"mezzo/replog/state"
)

// CheckLog refuses the directory of a master's log if 0.3.0 can still use it, and a role lends its guarantee. It changes nothing.
// It accepts a log that it can't read, because replog.Open repairs or refuses that.
//
// Errors: errs.Unsupported.
func CheckLog(dir string) error {
	entries, err := replog.ReadUnmarked(dir)
	if err != nil {
		return nil //nolint:nilerr // see above
	}
	variables, err := state.Decode(entries)
	if err != nil {
		return nil //nolint:nilerr // see above
	}
	return CheckVariables(variables, "start this master")
}

// CheckVariables is CheckLog for the variables of a log or a backup. step says what to do with 0.3.0, such as "start this master".
//
// Errors: errs.Unsupported.
func CheckVariables(variables []state.Variable, step string) error {
	stored := readRoles(func(yield func(registry.Change, error) bool) {
		for _, v := range variables {
			if !yield(registry.Change{Name: v.Name(), Value: v.Value()}, nil) {
				return
			}
		}
	})
	roles := lenders(stored)
	if len(roles) == 0 || slices.Contains(stored.Features.GetRequired(), features.Release04) { // 0.3.0 refuses a backup of this release
		return nil
	}
	return fmt.Errorf("%s. Nothing was changed. Use release 0.3.0 to %s, %s, and upgrade again when "+
		"all masters have caught up: %w", describe(roles), step, advise(roles), errs.Unsupported)
}

// CheckTerm returns an error if this master must leave the lead to a master of 0.3.0, because a role has begun to lend its guarantee
// during the upgrade. If no such master answers, a cluster without a leader would be worse, so this one leads, and reports the role.
// lends is then true, and the caller asks again from time to time.
//
// Errors: errs.Unsupported.
func (g Gate) CheckTerm(ctx context.Context, variables iter.Seq2[registry.Change, error]) (lends bool, _ error) {
	roles := lenders(readRoles(variables))
	if len(roles) == 0 {
		return false, nil
	}
	for _, addr := range g.Masters()[1:] { // the first is this one
		if revision, err := g.revisionOf(ctx, addr); err == nil && revision < discovery.APIRevision {
			return true, fmt.Errorf("%s, so master %s must lead. To go on with the upgrade, %s. If that master can't lead, stop it: %w",
				describe(roles), addr, advise(roles), errs.Unsupported)
		}
	}
	return true, nil
}

// readRoles returns the roles and the features of a registry. It skips what it can't read, because the leader refuses that.
func readRoles(variables iter.Seq2[registry.Change, error]) *registry.State {
	stored, featuresName := registry.NewState(), registry.Features(nil).Name
	for v, err := range variables {
		if err == nil && (v.Name == featuresName || strings.HasPrefix(v.Name, registry.RolePrefix)) {
			_ = stored.Add(v)
		}
	}
	return stored
}

func lenders(stored *registry.State) []string {
	return slices.DeleteFunc(sorted.Keys(stored.Roles), func(role string) bool { return stored.Roles[role].GetReclaimAfterNanos() <= 0 })
}

func describe(roles []string) string {
	if len(roles) > 1 {
		return fmt.Sprintf("role %q and %d more lend their guarantees (see `mezzo roles quota ls`), which this release can't do",
			roles[0], len(roles)-1)
	}
	return fmt.Sprintf("role %q lends its guarantee, which this release can't do", roles[0])
}

// advise returns the commands for 0.3.0, in which a new --guarantee alone does not end the lending.
func advise(roles []string) string {
	return fmt.Sprintf("end the lending with `mezzo roles quota set %s --lend=false` (add a lower --guarantee if other roles need "+
		"that capacity for work that is not preemptible)", roles[0])
}
