package admission

import (
	"cmp"
	"slices"
	"strings"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/claims"
	"mezzo/orchestrator/core/jobs"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/release"
	"mezzo/orchestrator/core/rollout"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/stopfirst"
	"mezzo/orchestrator/core/volume"
	"mezzo/orchestrator/core/workload"
)

// GoBack returns a project from a failed release. Nobody can answer its questions about data, so it changes nothing if it has any.
//
// Errors: *release.ConsentError; *proposal.Refusal.
func (pl *Planner) GoBack(way *release.Return) error {
	p := proposal.New(pl.store, way.Project)
	pl.proposeReturn(p, way)
	if !p.Refused() && len(p.Plan.Questions) > 0 {
		return &release.ConsentError{Questions: p.Plan.Questions}
	}
	if _, err := p.Apply(); err != nil {
		return err
	}
	for _, name := range sorted.Keys(way.Scales) {
		pl.restoreScale(pl.store.Service(way.Project, name), way.Scales[name])
	}
	return nil
}

// RollbackQuestions returns the questions that `mezzo rollback` would ask for a whole project.
func (pl *Planner) RollbackQuestions(project string) []api.DataQuestion {
	return pl.ProposeCommand(api.Command{Scope: api.Scope{Project: project}, Verb: api.Rollback}).Plan.Questions
}

// restoreScale repeats a user's scale that a failed release has reset, unless that needs a person. s may be nil.
func (pl *Planner) restoreScale(s *state.Service, replicas int) {
	if !s.Exists() || s.Stopped() || s.FreezeReason != "" || s.Replicas == replicas {
		return
	}
	p := proposal.New(pl.store, s.Project)
	p.Do(func() { rollout.ExtendReturn(s) })
	pl.proposeScale(p, s, &replicas)
	if _, err := p.Apply(); err != nil {
		s.ReportAs(api.SeverityError, api.RolloutEvent, "does not get its %s back by itself; `mezzo scale %s=%d` shows why",
			state.ReplicasText(replicas), s.Title(), replicas)
	}
}

// proposeRollback returns a project, or one of its services, to an earlier release.
func (pl *Planner) proposeRollback(p *proposal.Proposal, cmd api.Command) {
	if cmd.Service == "" {
		if way := pl.releases.ProposeReturn(p, cmd.Release); way != nil {
			pl.proposeReturn(p, way)
		}
		return
	}
	s := pl.store.Service(cmd.Project, cmd.Service)
	v := s.Previous()
	if cmd.Version != 0 {
		v = s.Version(cmd.Version)
	} else if cmd.Release != 0 {
		v = pl.releases.VersionIn(cmd.Release, s)
	}
	switch {
	case cmd.Release != 0 && cmd.Version != 0:
		p.Refuse(errs.Invalid, s.Name, "name a release or a version, but not both")
	case v != nil && v.Excess != nil:
		p.Refuse(errs.Invalid, s.Name, "its earlier configuration exceeds a bound: %s", errs.Text(v.Excess))
	case v != nil && !v.IsPlaceholder() && state.ModeOf(v.Spec) == state.ModeOf(s.Current.Spec):
		number := cmp.Or(cmd.Release, v.Release())
		pl.proposeReturn(p, &release.Return{Project: s.Project, Release: number, Versions: []*release.Kept{release.Keep(v)}})
		pl.releases.ProposeChoice(p, v)
	case cmd.Release != 0:
		p.Refuse(errs.NotFound, s.Name, "it can't be rolled back to release %d; `mezzo describe %s` lists its releases", cmd.Release, s.Title())
	case cmd.Version != 0:
		p.Refuse(errs.NotFound, s.Name, "version %d is not kept; name a release from `mezzo describe %s`", cmd.Version, s.Title())
	default:
		p.Refuse(errs.Conflict, "", "there is no earlier release that has worked")
	}
}

// proposeReturn plans the changes of a return. The earlier versions get the checks of a file.
func (pl *Planner) proposeReturn(p *proposal.Proposal, way *release.Return) {
	request := claims.Request{WholeRelease: p.Plan.Release != 0 || way.Why != "", Removed: map[string]bool{}}
	request.Returns = map[string]claims.Earlier{}
	var specs []spec.Service
	for _, k := range way.Versions {
		next := *k.Spec
		if s := pl.store.Service(way.Project, next.Name); s.Exists() {
			next.Replicas = s.ReplicasWith(state.Draft(k.Spec))
		}
		request.Next, specs = append(request.Next, &next), append(specs, *k.Spec)
		inspected := k.Inspected || way.Why != ""
		request.Returns[next.Name] = claims.Earlier{Unnamed: k.Unnamed, ImageVolumes: k.ImageVolumes, Inspected: inspected}
	}
	for _, s := range way.Removed {
		request.Removed[s.Name] = true
		remove(p, s)
	}
	var others []*state.Service
	pl.store.EachService(func(s *state.Service) {
		_, returns := request.Returns[s.Name]
		changes := s.Project == way.Project && (returns || request.Removed[s.Name])
		if !s.Removed && !changes {
			others = append(others, s)
		}
	})
	noHint := func(*state.Service) string { return "" }
	assignPorts(p, specs, others, noHint) // All have their numbers, but another service may have taken one since.
	checkRoomFor(p, way, len(others))
	if p.Refused() {
		return
	}
	for _, s := range way.Spared { // It is no longer part of the project, so a service that returns may take its place.
		request.Removed[s.Name] = true
	}
	difference := pl.claims.Compare(p, request)
	for _, k := range way.Versions {
		returnService(p, way, k)
	}
	if way.Why == "" { // Nobody reads the plan of an automatic rollback.
		pl.describeOutages(p, specs, nil, true /* isRollback */)
	}
	difference.Finish()
	p.Do(func() { way.Finish(p.Author.Name) })
}

// checkRoomFor refuses a return that would exceed a limit of the team. others is the number of services that it leaves as they are.
func checkRoomFor(p *proposal.Proposal, way *release.Return, others int) {
	growth, newVolumes := 0, 0 // growth is the increase in the tenant's allowances
	for _, s := range way.Removed {
		growth -= s.Allowance()
	}
	for _, k := range way.Versions {
		s, replicas := p.Store.Service(way.Project, k.Spec.Name), k.Spec.Replicas
		if s.Exists() {
			growth += s.AllowanceWith(k.Spec, replicas) - s.Allowance()
			replicas = s.ReplicasWith(state.Draft(k.Spec))
		} else {
			growth += p.Store.Cluster.MostSlots(k.Spec, replicas)
		}
		newVolumes += volume.NewOwnVolumes(p, s, k.Spec, replicas)
		for _, name := range k.Spec.Task.Volumes() {
			if !spec.PerReplica(name) && !p.Store.HasVolume(name) {
				newVolumes++
			}
		}
	}
	p.CheckLimit("services", others+len(way.Versions), state.MaxServices)
	p.CheckNewVolumes(newVolumes)
	if growth > 0 {
		p.CheckLimit("replicas", p.Store.Allowances()+growth, state.MaxReplicas)
	}
}

// returnService plans the return of one service to a version. The service may have been removed.
func returnService(p *proposal.Proposal, way *release.Return, k *release.Kept) {
	name, v := k.Spec.Name, k.Version
	s := p.Store.Service(way.Project, name)
	if v != nil && v.Excess != nil {
		p.Refuse(errs.Invalid, name, "its earlier configuration exceeds a bound: %s", errs.Text(v.Excess))
	}
	CheckService(p, k.Spec, s)
	earlier := &state.Granted{Project: way.Project, Spec: k.Spec, Grant: k.Grant()}
	p.Rewrites = append(p.Rewrites, proposal.Rewrite{Service: name, Earlier: earlier})

	change := api.Change{Service: name, Action: api.Create, Version: 1, Release: way.Release}
	if v != nil {
		change.Version = v.Number
	} else if s != nil {
		change.Version = s.LastVersion + 1
	}
	if s.Exists() {
		change.Action, change.Differences = api.Update, Differences(s.Current.Spec, k.Spec)
		isPolicy := func(d api.Difference) bool { return d.Field == "snapshots" || strings.HasPrefix(d.Field, "snapshots.") }
		change.Differences = slices.DeleteFunc(change.Differences, isPolicy) // A rollback leaves those in force.
	}
	remembered := s.Exists() && v != nil // Otherwise no slot knows whether the version's command has run.
	switch {
	case remembered && v.IsCurrent():
		change.Action = api.Adjust
	case remembered && v.Family == s.Current.Family && v.Spec.Job == nil && allAdopt(s, v.Spec):
		change.Action, change.Notes = changeInPlace(s.Current.Spec, v.Spec)
	}
	mayRepeat := !remembered && k.Spec.Kind().MayMigrate() && k.Spec.Job == nil
	if mayRepeat && way.Why != "" && k.Spec.Kind() == spec.Command { // If it is a worker, it must not stay stopped unnoticed.
		p.Refuse(errs.Conflict, "", "%s would run again, and %s", name, release.MayBeMigration)
	}
	switch {
	case mayRepeat:
		change.Action, change.Notes = api.StopTasks, []string{"comes back stopped, so that its command does not run again"}
	case remembered && s.HasRun(v, true /* asked */), k.Spec.Job != nil && k.Spec.Job.Schedule == "":
		change.Notes = []string{"does not run again"}
	case change.Action == api.Update:
		change.Notes = stopfirst.Notes(s, k.Spec, s.Current.Spec.Rollback.Order)
	}
	if remembered && way.Why != "" && s.WasInterrupted(v) {
		p.Refuse(errs.Conflict, "", "the earlier version of %s would run again, and %s", name, release.MayBeMigration)
	}
	stops := mayRepeat || way.Why != "" && s.Stopped()
	p.Add(change, func() {
		if s == nil {
			s = p.Store.NewService(way.Project, name)
		}
		revert(s, way.VersionOf(s, k), way, p.Author.Name)
		if stops {
			workload.Stop(s)
		}
	})
}

// revert begins the return of a service. user counts only if way.Why is empty.
func revert(s *state.Service, v *state.Version, way *release.Return, user string) {
	if s.Removed {
		s.StartOver(v.Spec)
	}
	if way.Why == "" {
		r := v.Edit()
		r.RolledBack, r.RolledBackBy = s.Store.Now, user
		rollout.Revert(s, v, way.Release)
	} else {
		rollout.Undo(s, v, way.Release)
	}
	if v.Spec.Job != nil {
		jobs.Settle(s)
		rollout.Succeed(s)
	}
}
