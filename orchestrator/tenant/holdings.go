package tenant

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/wire/grant"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/powers"
)

// CheckChange returns an errs.Forbidden unless c has the privileges of all tasks that a secret, image tag or volume reaches.
func (set *Set) CheckChange(ctx context.Context, c access.Caller, in access.Input) error {
	return set.check(ctx, in.Team, func(one *tenant) error { return one.checkInputs(c, in.Kind, in.Name) })
}

// CheckContainer is like CheckChange for the volumes that a container writes to.
func (set *Set) CheckContainer(ctx context.Context, c access.Caller, team string, container *v1.ContainerInfo) error {
	return set.check(ctx, team, func(one *tenant) error {
		return one.checkInputs(c, access.VolumeInput, powers.Written(container, one.core.VolumeExists)...)
	})
}

// check calls f with the tenant of a team.
//
// Errors: those of f; errs.Unavailable.
func (set *Set) check(ctx context.Context, team string, f func(*tenant) error) error {
	if set.unreadable != nil {
		return ErrNotLeading
	}
	return set.with(ctx, team, f)
}

// checkInputs returns an error unless c has the powers of all tasks that some inputs of the team reach.
//
// Errors: errs.Forbidden; errs.Unavailable.
func (t *tenant) checkInputs(c access.Caller, kind access.InputKind, names ...string) error {
	index, err := t.fullPowerIndex()
	if err != nil {
		return err
	}
	return index.CheckInputs(t.policy(), c, kind, names...)
}

// fullPowerIndex is like powerIndex, with the tasks of the members' own frameworks.
//
// Errors: errs.Unavailable.
func (t *tenant) fullPowerIndex() (*powers.Index, error) {
	var others []powers.Holder
	members := map[string]string{} // the accounts that run the frameworks, by the frameworks' IDs
	err := t.set.deps.Master.Tasks(func(f *v1.FrameworkInfo) bool {
		wanted := f.GetPrincipal() == t.principal() && !strings.HasPrefix(f.GetId().GetValue(), api.FrameworkPrefix)
		if wanted {
			members[f.GetId().GetValue()] = labels.Value(f.GetLabels(), labels.Login)
		}
		return wanted
	}, func(task *v1.Task) {
		info := &v1.TaskInfo{Name: task.Name, Container: task.Container, Labels: task.Labels, Command: &v1.CommandInfo{User: task.User}}
		unixUser := t.policy().UnixUser(access.Caller{Principal: members[task.GetFrameworkId().GetValue()]})
		others = append(others, powers.NewHolder(t.team, info, &grant.Grant{UnixUser: unixUser})) // the master keeps no grants
	})
	if err != nil {
		return nil, fmt.Errorf("list the tasks of the team: %s: %w", errs.Text(err), errs.Unavailable)
	}
	return t.powerIndex(others...), nil
}

// Release prepares the removal of a team, and returns an errs.Conflict if the team still owns something. Otherwise it forgets the
// team's events and ended runs, so that a later team of that name does not get them.
func (set *Set) Release(ctx context.Context, c access.Caller, team string) error {
	return set.ifOwnsNothing(ctx, c, team, func(one *tenant) error {
		one.core.Snapshots(time.Now()).Forget()
		return one.forgetPast(ctx)
	})
}

// CheckRelease returns the error that Release would return for what a team owns.
func (set *Set) CheckRelease(ctx context.Context, c access.Caller, team string) error {
	return set.ifOwnsNothing(ctx, c, team, func(*tenant) error { return nil })
}

// ifOwnsNothing calls then with the tenant of a team, unless the team owns something.
//
// Errors: errs.Conflict; errs.Unavailable; those of then.
func (set *Set) ifOwnsNothing(ctx context.Context, c access.Caller, team string, then func(*tenant) error) error {
	if set.unreadable != nil {
		return ErrNotLeading
	}
	owned, err := set.holdings(ctx, c, team)
	if err != nil {
		return fmt.Errorf("can't tell what the team owns: %s: %w", errs.Text(err), errs.Unavailable)
	}
	return set.with(ctx, team, func(one *tenant) error {
		for _, p := range one.core.Projects(time.Now(), "", "") {
			owned = append(owned, "project "+p.Name)
		}
		for _, w := range one.core.Waiting(time.Now()) {
			if w.Project == "" {
				owned = append(owned, "task "+w.Name)
			}
		}
		for _, v := range one.core.Volumes("") {
			owned = append(owned, "volume "+v.Name)
		}
		for _, old := range one.core.Copies("") {
			if old.Kind == api.Deleted {
				owned = append(owned, "the deleted volume "+old.Name+" (`mezzo volumes purge` frees it)")
			}
		}
		controller := one.core.Snapshots(time.Now())
		for _, name := range controller.Owned() { // A later team of that name would get the same key.
			if !controller.Vanishing(name) {
				owned = append(owned, "snapshots of "+one.core.CurrentName(name)+" (`mezzo volumes snapshots rm --all` deletes them)")
			}
		}
		if len(owned) > 0 {
			slices.Sort(owned)
			owned = slices.Compact(owned)
			return fmt.Errorf("the team %s still owns %.500s; remove each with `mezzo down`, `mezzo kill` or the `rm` of its kind, "+
				"and --team %[1]s: %[3]w", team, strings.Join(owned, ", "), errs.Conflict)
		}
		if len(controller.Owned()) > 0 { // They follow their purged volumes.
			return fmt.Errorf("the last snapshots of the team %s are being deleted; try again in a moment: %w", team, errs.Unavailable)
		}
		return then(one)
	})
}

// Forget removes a team's events, and the results and summaries of its jobs.
func (set *Set) Forget(ctx context.Context, team string) error {
	return set.check(ctx, team, func(one *tenant) error { return one.forgetPast(ctx) })
}

// forgetPast frees the team's host names, and removes its events, and the results and summaries of its jobs.
//
// Errors: those of flush.
func (t *tenant) forgetPast(ctx context.Context) error {
	if err := t.set.deps.Names.Forget(t.team); err != nil {
		return err
	}
	for more := true; more; {
		more = t.core.OneOffs().ForgetResults()
		t.dirty = true
		if err := t.flush(t.set.ctx); err != nil {
			return err
		}
	}
	var events []effect.Record
	for key := range t.records.below(t.records.event) {
		events = append(events, effect.Record{Key: t.records.event + key})
	}
	t.set.deps.Events.Forget(t.team)
	return t.records.commit(ctx, events)
}

// holdings describes what a team owns outside its tenant. It asks the agents as c.
func (set *Set) holdings(ctx context.Context, c access.Caller, team string) (owned []string, err error) {
	self := access.Caller{Principal: teams.Principal(team)}
	resp, err := set.deps.Cluster.Call(ctx, self, &master.Call{Type: master.Call_GET_SECRETS.Enum()})
	if err != nil {
		return nil, err
	}
	for _, s := range resp.GetGetSecrets().GetSecrets() {
		if !strings.HasPrefix(s.GetName(), access.ServiceSecretPrefix) { // those go with their project
			owned = append(owned, "secret "+s.GetName())
		}
	}
	var list uploads.List
	text, err := set.deps.Cluster.Own().Get(ctx, self, uploads.ListPath)
	if err = cmp.Or(err, json.Unmarshal(text, &list)); err != nil {
		return nil, err
	}
	for _, u := range list.Uploads {
		owned = append(owned, "image "+u.Name)
	}
	err = set.deps.Master.Tasks(func(f *v1.FrameworkInfo) bool { return f.GetPrincipal() == self.Principal },
		func(task *v1.Task) { owned = append(owned, "task "+task.GetName()) })
	if err != nil {
		return nil, err
	}
	if resp, err = set.deps.Cluster.Call(ctx, cluster.Viewer, &master.Call{Type: master.Call_GET_AGENTS.Enum()}); err != nil {
		return nil, err
	}
	for _, a := range resp.GetGetAgents().GetAgents() {
		for _, r := range a.GetTotalResources() {
			if v := r.GetDisk().GetPersistence(); v.GetPrincipal() == self.Principal {
				owned = append(owned, "volume "+v.GetId())
			}
		}
	}
	_, volumes, silent := set.deps.Cluster.FindVolumes(ctx, c, resp.GetGetAgents().GetAgents())
	for name := range volumes[team] {
		owned = append(owned, "volume "+name)
	}
	if len(silent) > 0 && len(owned) == 0 {
		return nil, errors.New(silent[0])
	}
	return owned, nil
}
