package core

import (
	"bytes"
	"slices"
	"strconv"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/cron"
	"mezzo/api/services/spec"
	"mezzo/components/services/placement"
)

// Plan returns what Submit would do. The result has no Team.
func (c *Core) Plan(sub api.Submission) (api.Plan, error) { return c.proposeSubmission(sub).result() }

// Submit makes a project the desired state. The project must have passed SetDefaults, Validate and Seal. The core
// keeps no part of it. Answer the user after the records of the next Flush are saved.
//
// Errors: *Refusal.
func (c *Core) Submit(now time.Time, sub api.Submission, by Author) (api.Plan, error) {
	c.now, c.author = now, by
	plan, err := c.proposeSubmission(sub).apply()
	if err == nil {
		recordOwnership(c, &sub.Project)
		addOrigin(c, sub.Project.Name, sub.Origin)
		c.keeper.Retry(sub.Project.Name)
	}
	return plan, err
}

func (c *Core) proposeSubmission(sub api.Submission) *proposal {
	name := sub.Project.Name
	p := c.propose(name)
	if !p.checkRevision(sub.IfRevision) {
		return p
	}
	if p.submission = sub.ID; sub.ID != "" && !spec.IsID(sub.ID) {
		p.refuse(errs.Invalid, "", "id: %.130q can't be used; choose up to %d random letters, digits, ., - and _", sub.ID, spec.MaxIDBytes)
		return p
	}
	named := map[string]bool{}
	for i := range sub.Project.Services {
		named[sub.Project.Services[i].Name] = true
	}
	kept := map[string]bool{}
	for _, service := range sub.Keep {
		kept[service] = true
	}
	var others []*service // the tenant's services that the submission leaves as they are
	c.eachService(func(s *service) {
		switch {
		case s.Removed || s.Project == name && named[s.Name]:
		case kept[s.Name]:
			others = append(others, s)
		case s.Project == name && sub.Prune:
			p.remove(s)
		default:
			others = append(others, s)
			if s.Project == name {
				p.warn("%s is not in the file, and keeps running; `mezzo up --prune` removes it", s.Name)
			}
		}
	})
	specs := p.assignPorts(sub.Project.Services, others)
	p.checkLimits(&sub.Project, others)
	inFile := func(s *service) bool { return s.Project == name && kept[s.Name] } // so the new service is not it, renamed
	p.checkRenames(&sub.Project, slices.DeleteFunc(slices.Clone(others), inFile))
	p.proposeVolumes(&sub.Project)
	proposePolicies(p, &sub.Project)

	digests := takeDigests(p, specs)
	data := make([][]byte, len(specs))
	replaced := map[string]bool{}
	for i := range specs {
		data[i] = encode(&specs[i])
		specs[i].Task.Image.Resolved = digests[i]
		s := c.service(name, specs[i].Name)
		if s != nil && !s.Removed && (!bytes.Equal(s.current.Spec, data[i]) || s.current.Digest != digests[i]) {
			differs := s.current.hash != specs[i].Hash() || s.current.Digest != digests[i]
			replaced[s.Name] = differs && runningPlaceholder(s, specs[i].Hash()) == nil && !s.resizes(&specs[i])
		}
	}
	restarted := followers(specs, replaced)
	for i := range specs {
		if s := c.service(name, specs[i].Name); s == nil || s.Removed || stopped(s) {
			checkFirstServer(p, &specs[i])
		}
		checkFailover(p, &specs[i])
		p.proposeService(&specs[i], data[i], replaced[specs[i].Name], restarted[specs[i].Name])
	}
	noteRunTwice(p, specs)
	noteLeases(p, &sub.Project, specs)
	noteStarts(p)
	skipDependencies(p, sub.Only)
	noteAnonymous(p, specs)
	return p
}

// followers returns the services that restart because they depend on a replaced one with Dependency.Restart, and the
// name of that one.
func followers(specs []spec.Service, replaced map[string]bool) map[string]string {
	dependents := map[string][]string{}
	var queue []string // the services that are replaced or restart
	for i := range specs {
		for _, d := range specs[i].DependsOn {
			if d.Restart {
				dependents[d.Service] = append(dependents[d.Service], specs[i].Name)
			}
		}
		if replaced[specs[i].Name] {
			queue = append(queue, specs[i].Name)
		}
	}
	restarted := map[string]string{}
	for ; len(queue) > 0; queue = queue[1:] {
		for _, name := range dependents[queue[0]] {
			if !replaced[name] && restarted[name] == "" {
				restarted[name] = queue[0]
				queue = append(queue, name)
			}
		}
	}
	return restarted
}

// proposeService plans the change of one service. replaced is set if its task differs in more than its size. follows
// names the service whose update restarts it, if any.
func (p *proposal) proposeService(next *spec.Service, data []byte, replaced bool, follows string) {
	project := p.plan.Project
	s := p.core.service(project, next.Name)
	change := api.Change{Service: next.Name, Version: 1}
	if s != nil {
		change.Version = s.LastVersion + 1
	}
	if s != nil && !s.Removed && p.submission != "" && p.submission == s.Rollout.Submission {
		p.add(api.Change{Service: s.Name, Action: api.Adjust, Version: s.Rollout.Version, Notes: []string{"was submitted already"}}, nil)
		return
	}
	same := s.has(data) && s.current.Digest == next.Task.Image.Resolved
	if !same {
		p.rewrites = append(p.rewrites, Rewrite{Service: next.Name})
		p.checkService(next, s)
	}
	if s == nil || s.Removed {
		change.Action = api.Create
		p.add(change, func() { p.create(project, next, data) })
		return
	}
	if !same {
		change.Differences = Differences(s.current.spec, next)
	}
	replicas := next.Replicas
	if a := next.Autoscale; a != nil {
		replicas = max(a.Min, min(s.Replicas, a.Max))
	}
	change.Differences = slices.DeleteFunc(change.Differences, func(d api.Difference) bool { return d.Field == "replicas" })
	if replicas != s.Replicas {
		d := api.Difference{Field: "replicas", Old: strconv.Itoa(s.Replicas), New: strconv.Itoa(replicas)}
		change.Differences = append(change.Differences, d)
	}
	change.Action = api.Adjust
	switch {
	case replaced || follows != "":
		change.Action = api.Update
		change.Notes = updateNotes(next, follows)
	case s.current.hash != next.Hash() && s.resizes(next):
		change.Action, change.Notes = api.Resize, []string{resizeNote}
		if slices.ContainsFunc(liveTasks(s), func(t *task) bool { return t.version.Family != s.current.Family }) {
			change.Action, change.Notes = api.Update, updateNotes(next, "")
		}
	case s.Frozen != "" || p.core.cfg.paused() && whyOutdated(s) != "":
		if same {
			change.Version = s.Current
		}
		change.Notes = []string{"ends the wait after the restore"}
		if isSetAside(s) {
			change.Notes = []string{"is no longer set aside"}
		}
		if slices.ContainsFunc(liveTasks(s), func(t *task) bool { return t.version.hash != next.Hash() }) {
			change.Action = api.Update
		}
	case !same:
	case stopped(s):
		change.Action, change.Version = api.StartTasks, s.Current
	case s.hasFailed():
		change.Version = s.Current
		change.Notes = []string{"tries again, because the last rollout or run has failed"}
	case replicas != s.Replicas:
		change.Version = s.Current
	default:
		p.add(api.Change{Service: s.Name, Action: api.Unchanged, Version: s.Current}, nil)
		return
	}
	p.add(change, func() {
		if same && s.hasFailed() {
			s.widenGrant()
		}
		v := s.current
		if change.Version != s.Current {
			v = s.addVersion(data, next.Task.Image.Resolved, next.Placement.Patterns(), follows != "")
		}
		if v == s.current && replicas != s.Replicas && !s.hasFailed() && s.Frozen == "" && !stopped(s) {
			s.beginScaling()
		} else {
			if len(v.own) > 0 { // The rollout claims the volumes of all replicas, and an earlier scale may have added many.
				s.Replicas = min(s.Replicas, replicas)
			}
			s.begin(v, v.spec.Update)
		}
		s.Replicas, s.Rollout.Submission = replicas, p.submission
		s.retry()
	})
}

func updateNotes(next *spec.Service, follows string) (notes []string) {
	if follows != "" {
		notes = append(notes, "restarts because "+follows+" does")
	}
	switch {
	case next.Job != nil && next.Job.Schedule == "":
		notes = append(notes, "runs again")
	case next.Job != nil:
	case next.Update.Order == spec.StopFirst && len(next.Task.Volumes()) > 0:
		notes = append(notes, "stops first: it has a volume")
	case next.Update.Order == spec.StopFirst:
		notes = append(notes, "stops first")
	}
	return notes
}

// create adds a service, or revives one whose last tasks are still stopping.
func (p *proposal) create(project string, next *spec.Service, data []byte) {
	s := p.core.service(project, next.Name)
	if s == nil {
		s = p.core.newService(project, next.Name)
	}
	v := s.addVersion(data, next.Task.Image.Resolved, next.Placement.Patterns(), false)
	startOver(s)
	s.begin(v, v.spec.Update)
	s.Rollout.Submission = p.submission
}

// startOver leaves the service with only its versions and its stopping tasks. The caller must begin a rollout.
func startOver(s *service) {
	for _, sl := range s.slots {
		if !sl.Retired {
			sl.retire()
		}
	}
	for _, r := range s.runs {
		s.core.store.put(s.key("run", r.Number), nil)
	}
	s.Removed, s.Stable, s.Job.Template = false, 0, ""
	s.StoppedAt = time.Time{}
	s.current, s.runs = nil, nil
}

// hasFailed reports whether `up` with the same spec should try again.
func (s *service) hasFailed() bool {
	r := &s.Rollout
	last := job{s}.lastRun()
	return r.Back || r.Outcome == api.GaveUp || s.current.schedule == nil && last != nil && last.Outcome == api.GaveUp ||
		slices.ContainsFunc(s.slots, func(sl *slot) bool { return !sl.Retired && sl.Done == api.GaveUp })
}

// retry ends the back-off of all slots, and runs a failed job without a schedule again.
func (s *service) retry() {
	for _, sl := range s.slots {
		if !sl.Retired {
			sl.retry()
		}
	}
	if last := (job{s}).lastRun(); s.current.schedule == nil && last != nil && last.Outcome == api.GaveUp {
		s.Job.Template = ""
		s.save()
	}
	s.unsettle()
}

// checkService checks what only the core can check. s is the existing service, or nil.
func (p *proposal) checkService(next *spec.Service, s *service) {
	if s != nil && !s.Removed && modeOf(s.current.spec) != modeOf(next) {
		p.refuse(errs.Conflict, next.Name, "its mode is %s, and can't become %s; remove it first with `mezzo down %s/%s`",
			modeOf(s.current.spec), modeOf(next), s.Project, s.Name)
	}
	if j := next.Job; j != nil && j.Schedule != "" {
		if _, err := cron.Parse(j.Schedule, j.TimeZone); err != nil {
			p.refuse(errs.Invalid, next.Name, "%s", errs.Text(err))
		}
	}
	warnOfWriters(p, next)
	checkAnonymous(p, next, s)
	checkHome(p, next, forSlot(next.Task.Volumes(), 0))
	if len(ownVolumes(next)) > 0 && !next.Global { // A global service leaves the agents that fail a constraint.
		for number := 1; number <= next.MostNumbers(); number++ {
			checkHome(p, next, forSlot(next.Task.Volumes(), number))
		}
	}
}

// checkHome checks that a task of a service can run on the agent of its volumes.
func checkHome(p *proposal, next *spec.Service, volumes []string) {
	var first *volume
	for _, name := range volumes {
		v := p.core.volumes[name]
		switch {
		case v == nil || v.Agent == "":
		case first == nil:
			first = v
		case first.Agent != v.Agent && (first.Host != v.Host || first.Port != v.Port):
			p.refuse(errs.Conflict, next.Name, "volume %s is on %s and volume %s on %s, but a task runs on one agent; use only one of them",
				first.Name, first.Host, v.Name, v.Host)
		}
	}
	if first != nil {
		if n := p.core.cluster.home(first); n == nil {
			p.warn("%s will wait: its volume %s is on %s, which is away", next.Name, first.Name, first.Host)
		} else if unmet := placement.Of(&next.Placement).Unmet(&n.Agent); unmet != "" {
			p.refuse(errs.Conflict, next.Name, "its volume %s is on %s, which fails the constraint %s; change the constraint",
				first.Name, first.Host, unmet)
		}
	}
}

// proposeVolumes adds the external volumes that the core does not know. The agent will refuse to create them.
func (p *proposal) proposeVolumes(project *spec.Project) {
	c := p.core
	for _, v := range project.Volumes {
		if v.External && c.volumes[v.Name] == nil && len(project.Services) > 0 {
			p.warn("no project has made the external volume %s; name the agent that has it in a constraint", v.Name)
			p.steps = append(p.steps, func() {
				added := c.volume(v.Name, project.Name)
				added.Exists = true
				added.External, added.Owned = true, false
			})
		} else if known := c.volumes[v.Name]; !v.External && known != nil && known.Exists && !known.Touched && known.Project == project.Name {
			p.steps = append(p.steps, func() { // It is no longer external, and was never found.
				known.Exists = false
				known.External = false
				c.saveVolume(known)
			})
		}
	}
}
