package tenant

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/sites"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
)

// reviewNames returns the distinct host names of some services, and adds a problem unless c may claim all of them for the team.
func (t *tenant) reviewNames(ctx context.Context, c access.Caller, services []*spec.Service, found *problems) (names []string) {
	for _, s := range services {
		names = append(names, s.Task.Hosts()...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	found.add("", t.set.deps.Names.Check(ctx, t.policy(), c, t.team, names))
	return names
}

// noteNames tells the registry which of the team's host names are in use. Call it after the core's records are saved.
//
// Errors: errs.Unavailable.
func (t *tenant) noteNames() error {
	if t.set.paused() {
		if err := t.claimAdoptedNames(); err != nil {
			return err
		}
	}
	if len(t.set.deps.Names.Of(t.team)) == 0 {
		return nil
	}
	return t.set.deps.Names.Use(t.team, t.core.HostNames())
}

// claimAdoptedNames gives the team the free host names that its tasks have got since a restored backup was taken. The agents would
// otherwise stop serving those sites. It needs no permission, because the lost masters have checked that before the launch.
//
// Errors: errs.Unavailable.
func (t *tenant) claimAdoptedNames() error {
	names := t.set.deps.Names
	for _, name := range t.core.AdoptedHostNames() {
		if _, taken := names.All()[name]; taken {
			continue
		}
		// After another refusal, such as for a limit, the team's next `mezzo up` explains the reason.
		if err := names.Claim(t.team, []string{name}); errors.Is(err, errs.Unavailable) {
			return err
		}
	}
	return nil
}

// refuseForeignNames removes the launches with a host name that the team does not own from a, and returns their refusals. An automatic
// rollback can return to such a version after an admin has released its name.
func (t *tenant) refuseForeignNames(a *effect.Accept) (refused []event.Refused) {
	a.Launches = slices.DeleteFunc(slices.Clone(a.Launches), func(l effect.Launch) bool {
		for _, name := range l.Spec.Task.Hosts() {
			if t.set.deps.Names.All()[name].Team != t.team {
				why := fmt.Sprintf("the team no longer owns the host name %s; `mezzo up` claims it again", name)
				refused = append(refused, event.Refused{Task: l.Task, Reason: why})
				return true
			}
		}
		return false
	})
	return refused
}

// addSites gives the services of the team's projects the state of the host names that they use.
func (t *tenant) addSites(projects []api.Project) {
	if len(t.set.deps.Names.Of(t.team)) == 0 {
		return
	}
	byService := map[string][]sites.Site{}
	for _, site := range t.set.deps.Names.List(func(team string) bool { return team == t.team }).Sites {
		byService[site.Service] = append(byService[site.Service], site)
	}
	for _, p := range projects {
		for i := range p.Services {
			p.Services[i].Sites = byService[p.Name+"/"+p.Services[i].Name]
		}
	}
}

// reroute returns the call that gives running tasks other host names. Like a launch, it gives none that the team does not own. The
// call never fails, because the core repeats its request until the task's agent has confirmed it.
func (t *tenant) reroute(tasks []sites.TaskRoutes) func() error {
	isForeign := func(r sites.Route) bool { return t.set.deps.Names.All()[r.Name].Team != t.team }
	framework := ids.FrameworkID(t.header.Framework)
	return func() error {
		owned := slices.DeleteFunc(slices.Clone(tasks), func(task sites.TaskRoutes) bool {
			return slices.ContainsFunc(task.Routes.Routes(), isForeign)
		})
		for batch := range slices.Chunk(owned, maxReroutes) {
			if err := t.set.deps.Master.SetRoutes(framework, batch); err != nil {
				t.log.Warn("can't change the host names of a task; trying again", "err", err)
			}
		}
		return nil
	}
}

// maxReroutes limits the tasks in one call, so that it does not keep the master busy for long.
const maxReroutes = 16
