package tenant

import (
	"context"
	"slices"
	"strings"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/secrets"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/uploads"
	"mezzo/orchestrator/core/state"
)

// CheckUnused returns an errs.Exists if a service needs one of the secrets or image tags that c wants to remove.
// After such a removal, a service would look healthy until a replica has to be replaced.
// Only the owner's services count, so no other team can block a removal, or appear in the error.
func (set *Set) CheckUnused(ctx context.Context, c access.Caller, team string, kind access.InputKind, names ...string) error {
	if set.unreadable != nil {
		return ErrNotLeading
	}
	isRemoved := func(name string) bool { return slices.Contains(names, name) }
	var users []string
	err := set.each(ctx, func(other string) bool { return other == team }, func(one *tenant) error {
		for _, v := range one.core.InUse() {
			if slices.ContainsFunc(neededInputs(&v.Spec.Task, team, kind), isRemoved) {
				users = append(users, describeUser(v, one.core.Spec(v.Project, v.Spec.Name)))
			}
		}
		return nil
	})
	if err != nil || len(users) == 0 {
		return err
	}
	slices.Sort(users)
	users = slices.Compact(users)
	if !set.deps.Guard.Policy().Allows(c, access.OnTeam(access.ViewServices, team)) {
		users = []string{"services that you may not see"}
	}
	return failure.Conflict.Errorf("%.500s could start no new tasks without it; change or remove each of these first, wait, "+
		"or add --force: %w", strings.Join(users, ", "), errs.Exists)
}

// describeUser names a version that is in use. current is the spec that its service has now, or nil.
func describeUser(v state.Granted, current *spec.Service) string {
	switch {
	case v.Project == "":
		return "a job of `mezzo queue`"
	case v.Spec != current:
		return "a version of " + v.Project + "/" + v.Spec.Name + " that still runs or can come back by itself"
	}
	return v.Project + "/" + v.Spec.Name
}

// neededInputs returns the names of the team's secrets, or of its tags, that a task needs. An image with a digest needs no tag.
func neededInputs(t *spec.Task, team string, kind access.InputKind) (names []string) {
	if kind == access.SecretInput {
		for _, ref := range t.Secrets() {
			if owner, name := secrets.Split(ref, teams.Principal(team)); teams.Of(owner) == team {
				names = append(names, name)
			}
		}
	}
	if kind == access.TagInput && uploads.IsImage(t.Image.Name) && t.Image.Digest == "" {
		if image, err := uploads.ParseImage(t.Image.Name); err == nil && image.Digest == "" {
			names = append(names, image.Name+":"+image.Tag)
		}
	}
	return names
}
