// Package known tells the names of teams, roles and resources that a cluster has from mistyped ones. Mesos's API accepts every name,
// so a quota for "cpu" instead of "cpus" would be stored, and would limit nothing. Commands check their names here first.
package known

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"mezzo/api/mesos/resources"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
)

// Names lists what a cluster has, as far as the caller may see it. A caller may append the names that it is about to add.
type Names struct {
	Teams []string
	// Open is true if the cluster stores no teams, as one without certificates. Every valid name is then a team or a role.
	Open bool
	// Roles are those that `mezzo roles` lists, and the accounts of frameworks, each of which has the role of its name.
	Roles []string
	// Resources are the scalar resources that the agents have besides the standard ones.
	Resources []string
}

// standard lists the scalar resources that are known although no agent has them.
var standard = []string{"cpus", "mem", "disk", resources.GPUs}

// Load asks the leader for the names.
func Load(ctx context.Context, op *cmdutil.Operator) (*Names, error) {
	var (
		teamList accounts.Teams
		users    accounts.Users
	)
	if err := op.Exchange(ctx, "/teams", nil, &teamList); err != nil {
		return nil, err
	}
	n := &Names{Open: teamList.Open}
	for _, t := range teamList.Teams {
		n.Teams = append(n.Teams, t.Name)
	}
	me, err := op.Identity(ctx)
	if err == nil && me.Manages && !n.Open { // Any other caller's request would be refused, and would appear in the audit trail.
		err = op.Exchange(ctx, "/users", nil, &users)
	}
	if err != nil && client.StatusOf(err) != http.StatusBadRequest { // that is the answer of a master without accounts
		return nil, err
	}
	for _, u := range users.Users {
		if u.Access == "framework" {
			n.Roles = append(n.Roles, u.Name)
		}
	}
	roles, err := cmdutil.ReadList[views.Role](ctx, op, "roles", nil, client.Everything)
	if err != nil {
		return nil, err
	}
	for _, r := range roles.Items {
		n.Roles = append(n.Roles, r.Name)
	}
	agents, err := cmdutil.ReadList[views.Agent](ctx, op, "agents", nil, client.Everything)
	if err != nil {
		return nil, err
	}
	others := map[string]float64{}
	for _, a := range agents.Items {
		maps.Copy(others, a.Total.Other)
	}
	n.Resources = slices.Sorted(maps.Keys(others))
	return n, nil
}

// CheckTeam returns an error unless name is a team.
//
// Errors: errs.Invalid; errs.NotFound.
func (n *Names) CheckTeam(name string) error {
	if err := teams.CheckName(name); err != nil || n.Open || slices.Contains(n.Teams, name) {
		return err
	}
	return failure.NotFound.Errorf("there is no team %q; `mezzo team ls` lists them", name)
}

// CheckRole returns an error unless name is a team, the default role, one of n.Roles, or a role above one of those.
//
// Errors: errs.Invalid; errs.NotFound.
func (n *Names) CheckRole(name string) error {
	if err := resources.ValidateRole(name); err != nil || n.Open {
		return err
	}
	isAtOrBelow := func(role string) bool { return role == name || strings.HasPrefix(role, name+"/") }
	if name == resources.DefaultRole || slices.Contains(n.Teams, name) || slices.ContainsFunc(n.Roles, isAtOrBelow) {
		return nil
	}
	return failure.NotFound.Errorf("there is no team or role %q; `mezzo team ls` and `mezzo roles` list them", name)
}

// CheckResource returns an error unless name is a standard scalar resource, or one that an agent has.
//
// Errors: errs.NotFound.
func (n *Names) CheckResource(name string) error {
	all := slices.Concat(standard, n.Resources)
	if slices.Contains(all, name) {
		return nil
	}
	return failure.NotFound.Errorf("no agent has an amount of a resource %q; the resources are %s",
		name, output.OneLine(output.Abridged(all, 20)))
}
