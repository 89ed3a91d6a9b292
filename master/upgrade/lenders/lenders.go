// Package lenders finds the roles that lend their guarantees. Only 0.3.0 can do that, and an upgrade must not end it unasked.
package lenders

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"mezzo/api/errs"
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
		"all masters have caught up: %w", Describe(roles), step, Advise(roles), errs.Unsupported)
}

// In returns the roles that lend in a registry, sorted.
func In(variables iter.Seq2[registry.Change, error]) []string { return lenders(readRoles(variables)) }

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

// Describe says which roles lend. roles must not be empty.
func Describe(roles []string) string {
	if len(roles) > 1 {
		return fmt.Sprintf("role %q and %d more lend their guarantees (see `mezzo roles quota ls`), which this release can't do",
			roles[0], len(roles)-1)
	}
	return fmt.Sprintf("role %q lends its guarantee, which this release can't do", roles[0])
}

// Advise returns the commands for 0.3.0, in which a new --guarantee alone does not end the lending.
func Advise(roles []string) string {
	others := ""
	if len(roles) > 1 {
		others = ", and likewise for each other role"
	}
	return fmt.Sprintf("let an admin end the lending with `mezzo roles quota set %s --lend=false`%s (add a lower --guarantee if other "+
		"roles need that capacity for work that is not preemptible)", roles[0], others)
}
