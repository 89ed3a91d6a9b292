package core

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// PlanCommand returns what Command would do. The result has no Team.
//
// Errors: *Refusal.
func (c *Core) PlanCommand(cmd api.Command) (api.Plan, error) { return c.proposeCommand(cmd).result() }

// Command changes a project or one of its services. For RemoveVolume it only forgets the volume: the shell deletes the
// data first. Answer the user after the records of the next Flush are saved.
//
// Errors: *Refusal.
func (c *Core) Command(now time.Time, cmd api.Command, by Author) (api.Plan, error) {
	c.now, c.author = now, by
	return c.proposeCommand(cmd).apply()
}

func (c *Core) proposeCommand(cmd api.Command) *proposal {
	p := c.propose(cmd.Project)
	if !p.checkRevision(cmd.IfRevision) {
		return p
	}
	if cmd.Verb == api.RemoveVolume {
		p.proposeRemoveVolume(cmd)
		return p
	}
	if cmd.Verb == api.PinVolume || cmd.Verb == api.UnpinVolume {
		proposePin(p, cmd.Volume, cmd.Verb == api.PinVolume)
		return p
	}
	var all, selected []*service
	if project := c.projects[cmd.Project]; project != nil {
		all = slices.DeleteFunc(project.sorted(), func(s *service) bool { return s.Removed })
	}
	for _, s := range all {
		if cmd.Service == "" || cmd.Service == s.Name {
			selected = append(selected, s)
		}
	}
	frozen := slices.IndexFunc(selected, func(s *service) bool { return s.Frozen != "" || s.core.cfg.paused() && whyOutdated(s) != "" })
	needsOne := cmd.Verb == api.Scale || cmd.Verb == api.RunNow || cmd.Verb == api.Rollback && cmd.Version != 0
	switch {
	case len(all) == 0:
		p.refuse(errs.NotFound, "", "there is no project %.70q; `mezzo services` lists them", cmd.Project)
	case len(selected) == 0:
		p.refuse(errs.NotFound, "", "project %s has no service %.70q; `mezzo services` lists them", cmd.Project, cmd.Service)
	case needsOne && cmd.Service == "":
		p.refuse(errs.Invalid, "", "name a service of project %s", cmd.Project)
	case frozen >= 0 && cmd.Verb != api.Down && isSetAside(selected[frozen]):
		p.refuse(errs.Conflict, selected[frozen].Name, "it is %s", selected[frozen].Frozen)
	case frozen >= 0 && cmd.Verb != api.Down:
		p.refuse(errs.Conflict, selected[frozen].Name, "the masters were restored from a backup that is older than this service; "+
			"run `mezzo up` with its current file first")
	case cmd.Verb == api.Stop:
		proposeStop(p, selected)
	case cmd.Verb == api.Start:
		proposeStart(p, all, selected)
	case cmd.Verb == api.Scale:
		proposeScale(p, selected[0], cmd.Replicas)
	case cmd.Verb == api.RunNow:
		proposeRun(p, selected[0])
	case cmd.Verb == api.Restart:
		proposeRestart(p, all, selected, cmd.Service != "")
	case cmd.Verb == api.Rollback:
		proposeRollback(p, selected, cmd.Version)
	case cmd.Verb == api.Retry:
		for _, s := range slices.DeleteFunc(selected, stopped) {
			p.add(api.Change{Service: s.Name, Action: api.Adjust, Version: s.Current, Notes: []string{"tries again now"}}, func() {
				if s.hasFailed() {
					s.begin(s.current, s.current.spec.Update)
				}
				s.retry()
			})
		}
	case cmd.Verb == api.Rebalance:
		for _, s := range slices.DeleteFunc(selected, stopped) {
			proposeRebalance(p, s)
		}
	case cmd.Verb == api.Down:
		for _, s := range selected {
			p.remove(s)
		}
	default:
		p.refuse(errs.Invalid, "", "the verb %.40q is unknown", cmd.Verb)
	}
	for _, change := range p.plan.Changes {
		if s := c.service(cmd.Project, change.Service); stopped(s) && cmd.Verb != api.Stop && cmd.Verb != api.Down {
			checkFirstServer(p, s.current.spec)
		}
	}
	noteStarts(p)
	return p
}

func proposeScale(p *proposal, s *service, replicas *int) {
	most := max(MaxReplicas-s.core.claims()+claimOf(s), s.Replicas)
	a := s.current.spec.Autoscale
	shared := forSlot(s.current.writes, 0)
	switch {
	case s.current.spec.Global || s.current.spec.Job != nil:
		p.refuse(errs.Invalid, s.Name, "its mode is %s; only replicated services can be scaled", modeOf(s.current.spec))
	case replicas == nil || *replicas < 0 || *replicas > most:
		p.refuse(errs.Invalid, s.Name, "give a number of replicas from 0 to %d", most)
	case a != nil && (*replicas < a.Min || *replicas > a.Max):
		p.refuse(errs.Invalid, s.Name, "its replicas follow their CPU usage, from %d to %d; change that range in the file", a.Min, a.Max)
	case *replicas > max(s.Replicas, 1) && len(shared) > 0 && mostReplicas(s.current.spec, s.current.spec.Replicas) < 2 &&
		!sharesOnPurpose(s, shared):
		p.refuse(errs.Conflict, s.Name, "all replicas would write to %s, which can destroy a database; if that is safe, set replicas in the file",
			s.core.volumes[shared[0]].title())
	case *replicas > max(s.Replicas, 1) && soleShare(s.current.spec) != "" && mostReplicas(s.current.spec, s.current.spec.Replicas) < 2:
		p.refuse(errs.Conflict, s.Name, "all replicas would write to %s, which can destroy a database; if that is safe, set replicas in the file",
			soleShare(s.current.spec))
	case *replicas == s.Replicas && !stopped(s):
		p.add(api.Change{Service: s.Name, Action: api.Unchanged, Version: s.Current}, nil)
	default:
		if *replicas > s.Replicas {
			checkNewVolumes(p, newOwnVolumes(p, s, s.current.spec, *replicas))
		}
		d := api.Difference{Field: "replicas", Old: strconv.Itoa(s.Replicas), New: strconv.Itoa(*replicas)}
		p.add(api.Change{Service: s.Name, Action: api.Adjust, Version: s.Current, Differences: []api.Difference{d}}, func() {
			s.Replicas = *replicas
			// A rollout lets the client wait for the new replicas. One that is under way or paused must stay.
			if r := &s.Rollout; stopped(s) {
				stopper{s}.start()
			} else if r.Outcome != api.InProgress && !r.held() {
				s.beginScaling()
				s.Rollout.Released = true
			}
			s.save()
			s.unsettle()
		})
	}
}

func proposeRun(p *proposal, s *service) {
	switch {
	case s.current.spec.Job == nil:
		p.refuse(errs.Invalid, s.Name, "it is not a job; `mezzo restart` replaces its tasks")
	case stopped(s):
		p.refuse(errs.Conflict, s.Name, "it is stopped; `mezzo start %s` starts it", s.title())
	case !s.Rollout.Released:
		p.refuse(errs.Conflict, s.Name, "it can't run yet: it %s", s.status().explain())
	case !job{s}.mayOverlap():
		p.refuse(errs.Conflict, s.Name, "run %d is still active; wait for it, or kill its tasks", job{s}.activeRuns()[0].Number)
	default:
		note := "starts run " + strconv.FormatUint(s.Job.LastRun+1, 10)
		p.add(api.Change{Service: s.Name, Action: api.Adjust, Version: s.Current, Notes: []string{note}}, func() {
			if s.current.schedule == nil {
				s.begin(s.current, s.current.spec.Update)
				s.Rollout.Released = true
			}
			job{s}.startRun(time.Time{})
		})
	}
}

// proposeRestart restarts the selected services, and those that follow them. A job, or another one-shot
// command that has completed, runs again only if it was named.
func proposeRestart(p *proposal, all, selected []*service, named bool) {
	if named && selected[0].current.spec.Job != nil {
		proposeRun(p, selected[0])
		return
	}
	replaced := map[string]bool{}
	for _, s := range selected {
		replaced[s.Name] = s.current.spec.Job == nil && (named || !hasCompleted(s))
	}
	var specs []spec.Service
	for _, s := range all {
		specs = append(specs, *s.current.spec)
	}
	restarted := followers(specs, replaced)
	for _, s := range all {
		if follows := restarted[s.Name]; replaced[s.Name] || follows != "" && s.Frozen == "" && !stopped(s) {
			change := api.Change{Service: s.Name, Action: api.Update, Version: s.LastVersion + 1, Notes: updateNotes(s.current.spec, follows)}
			digest := digestAfterRestart(s.current)
			if s.current.spec.Task.Image.AlwaysPull && s.current.spec.Task.Image.HasTag() {
				change.Notes = append(change.Notes, "asks the registry for the newest image")
			}
			p.add(change, func() { s.begin(s.addVersion(s.current.Spec, digest, s.current.patterns, true), s.current.spec.Update) })
		} else if stopped(s) && slices.Contains(selected, s) {
			p.add(api.Change{Service: s.Name, Action: api.StartTasks, Version: s.Current}, stopper{s}.start)
		}
	}
	noteAnonymous(p, specs)
}

// hasCompleted reports whether all replicas of a one-shot command have succeeded. The service may be stopped.
func hasCompleted(s *service) bool {
	if stopped(s) {
		unfinished := func(sl *slot) bool { return !sl.Retired && sl.Done != api.Succeeded }
		return s.current.spec.OneShot() && hasActiveSlot(s) && !slices.ContainsFunc(s.slots, unfinished)
	}
	return s.current.spec.OneShot() && s.status().summarize() == api.Completed
}

// proposeRollback returns a service to an earlier version. For a whole project, it undoes the latest change.
func proposeRollback(p *proposal, selected []*service, number uint64) {
	var latest uint64
	growth, newVolumes := 0, 0 // growth is the increase in the tenant's claims
	for _, s := range selected {
		latest = max(latest, s.current.Revision)
	}
	for _, s := range selected {
		v := s.previous()
		if number != 0 {
			v = s.version(number)
		}
		if s.current.Revision != latest || v == nil || v.StandsFor != "" || modeOf(v.spec) != modeOf(s.current.spec) {
			continue
		}
		change := api.Change{Service: s.Name, Action: api.Update, Version: v.Number, Differences: Differences(s.current.spec, v.spec)}
		if v.Template == s.current.Template {
			change.Action = api.Adjust
		} else if v.Family == s.current.Family && v.spec.Job == nil {
			change.Action, change.Notes = api.Resize, []string{resizeNote}
		}
		if hasRun(s, v, true /* asked */) {
			change.Notes = []string{"does not run again"}
		}
		if v.excess != nil {
			p.refuse(errs.Invalid, s.Name, "version %d exceeds a bound: %s", v.Number, errs.Text(v.excess))
			continue
		}
		p.checkService(v.spec, s)
		growth += claimWith(s, v.spec, v.spec.Replicas) - claimOf(s)
		newVolumes += newOwnVolumes(p, s, v.spec, replicasWith(s, v))
		p.rewrites = append(p.rewrites, Rewrite{Service: s.Name, Earlier: &Granted{s.Project, v.spec, v.Grant.grant}})
		p.add(change, func() {
			v.RolledBack, v.RolledBackBy = s.core.now, s.core.author.Name
			s.saveVersion(v)
			s.begin(v, s.current.spec.Rollback)
			s.Rollout.Released = true
			s.Rollout.Returns = true
			if v.spec.Job != nil {
				s.Job.Template = v.Template
				s.markStable()
				s.finish(api.Succeeded, "")
			}
		})
	}
	checkNewVolumes(p, newVolumes)
	if growth > 0 {
		p.checkLimit("replicas", selected[0].core.claims()+growth, MaxReplicas)
	}
	if len(p.plan.Changes) == 0 && number != 0 {
		p.refuse(errs.NotFound, selected[0].Name, "version %d is not kept; `mezzo describe` lists the versions", number)
	} else if len(p.plan.Changes) == 0 {
		p.refuse(errs.Conflict, "", "there is no earlier version that has worked")
	}
}

func proposeRebalance(p *proposal, s *service) {
	tasks, receivers := s.unbalanced()
	if len(tasks) == 0 {
		p.add(api.Change{Service: s.Name, Action: api.Unchanged, Version: s.Current}, nil)
		return
	}
	note := "moves " + replicasText(len(tasks))
	p.add(api.Change{Service: s.Name, Action: api.Adjust, Version: s.Current, Notes: []string{note}}, func() {
		rebalance(s, tasks, receivers)
	})
}

func (p *proposal) proposeRemoveVolume(cmd api.Command) {
	c := p.core
	v := c.volumes[cmd.Volume]
	if v == nil {
		p.refuse(errs.NotFound, "", "there is no volume %.130q in this team; `mezzo volumes` lists them, and --team names another", cmd.Volume)
		return
	}
	if v.Project != cmd.Project {
		if v.Project == "" {
			p.refuse(errs.NotFound, "", "volume %s belongs to no project; name none, or use `mezzo volumes rm %[1]s`", v.Name)
		} else {
			p.refuse(errs.NotFound, "", "volume %s belongs to project %s; name that project", v.Name, v.Project)
		}
		return
	}
	if isTransferred(p, v.Name) {
		return
	}
	for _, old := range v.OldCopies {
		p.warn("%s keeps an old copy of %s; `mezzo volumes rm %[1]s %[3]s` deletes it", old.Host, v.Name, old.Name)
	}
	users := v.usedBy()
	c.eachService(func(s *service) { // A rollback may need the volume at any moment.
		if stable := s.version(s.Stable); stable != nil && !s.Removed && !v.users[s] && slices.Contains(volumesOf(s, stable), v.Name) {
			users = append(users, s.Name)
		}
	})
	lost, stopping := tasksOf(v)
	// A replica does not need its anonymous volume. So a user may delete one that no task mounts, as after the loss of its agent.
	if stem, _ := spec.AnonymousOwner(v.Name); stopping == nil && len(users) == 1 && stem != "" {
		users = slices.DeleteFunc(users, func(name string) bool { return spec.AnonymousStem(v.Project, name) == stem })
	}
	first := sortedServices(v.users)
	// One member of a database may start over without the others having to stop.
	own := len(first) > 0 && len(first) == len(users) &&
		!slices.ContainsFunc(first, func(s *service) bool { return numberIn(s.current, v.Name) == 0 })
	switch {
	case len(first) > 0 && first[0].OneOff != nil:
		p.refuse(errs.Conflict, "", "volume %s is in use by task %s; wait for it, or run `mezzo kill %[2]s`", v.Name, first[0].Name)
	case own && stopping != nil:
		p.refuse(errs.Conflict, "", "volume %s is used by a task of %s; scale it down, or drain %s first",
			v.Name, stopping.slot.service.Name, v.Host)
	case own && !cmd.Force:
		p.refuse(errs.Conflict, "", "volume %s is used by %s; with --force, that replica loses its data and starts with an empty volume",
			v.Name, strings.Join(users, ", "))
	case len(users) > 0 && !own:
		p.refuse(errs.Conflict, "", "volume %s is used by %s; run `mezzo down PROJECT/SERVICE` first", v.Name, strings.Join(users, ", "))
	case stopping != nil:
		p.refuse(errs.Conflict, "", "a task that uses volume %s is still stopping; try again soon", v.Name)
	case !cmd.Force && (len(lost) > 0 || v.Agent != "" && c.cluster.home(v) == nil):
		p.refuse(errs.Conflict, "", "volume %s is on %s, which is away; add --force to forget the volume", v.Name, v.Host)
	default:
		p.steps = append(p.steps, func() {
			for _, t := range lost {
				abandon(t)
			}
			forgetVolume(c, v)
			dropOrigins(c, v.Project)
			e := api.Event{Kind: api.VolumeEvent, Scope: api.Scope{Project: v.Project}, Message: "volume " + v.Name + " is removed"}
			c.report(AboutVolumes(c, e, v.Name))
			for _, s := range first {
				startEmpty(s, v.Name)
			}
		})
	}
}
