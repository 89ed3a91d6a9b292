package core

import (
	"maps"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/network/request"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/internal/sorted"
	"mezzo/internal/spell"
)

// MaxOneOffs limits the one-off jobs of a tenant that wait or run.
const MaxOneOffs = 20_000

// maxNotes limits api.OneOff.Notes.
const maxNotes = 10

// killedByUser is the message of a job that a user has killed before it had a task.
const killedByUser = "it was killed before it started"

// OneOffs is the part of a Core that accepts, finds and ends one-off jobs.
type OneOffs struct{ core *Core }

// OneOffs returns the one-off jobs of the tenant.
func (c *Core) OneOffs() OneOffs { return OneOffs{c} }

// Get returns the state of a one-off job, without Team and FrameworkID, and whether the core knows it.
func (jobs OneOffs) Get(id string) (api.OneOff, bool) {
	if s := jobs.core.oneOffs.services[id]; s != nil {
		return s.OneOff.Shown, true
	}
	if r := jobs.core.results.byID[id]; r != nil {
		return r.Shown, true
	}
	return api.OneOff{}, false
}

// Plan checks a submission whose ID the core does not know, and returns the job as a service, for Submit.
//
// Errors: *Refusal.
func (jobs OneOffs) Plan(sub *api.OneOffSubmission) (*spec.Service, error) {
	c := jobs.core
	p := c.propose("")
	var networks map[string]bool // nil until it is needed
	inUse := func(name string) bool {
		if networks == nil {
			networks = jobs.networks()
		}
		return networks[name]
	}
	next, problems := sub.Job.AsService(inUse)
	for _, problem := range problems {
		p.refuse(errs.Invalid, "", "%s", problem)
	}
	if sub.Pull != nil {
		planPull(p, sub.Pull, next)
	}
	if !spec.IsID(sub.ID) || c.tasks[sub.ID] != nil || c.images.pulls[sub.ID] != nil {
		p.refuse(errs.Invalid, "", "id: %.130q can't be used; choose up to %d random letters, digits, ., - and _", sub.ID, spec.MaxIDBytes)
	}
	if p.refusal.Class != nil {
		return nil, &p.refusal
	}
	for _, name := range next.Task.CNI {
		if slices.Contains(sub.Job.Networks, name) {
			p.checkNetworkName(name, networks)
		}
	}
	if image := &next.Task.Image; sub.Job.Project != "" && image.Resolved == "" && !image.AlwaysPull {
		// The job runs the same bytes as its service would after a submission.
		image.Resolved = takeDigests(c.propose(sub.Job.Project), []spec.Service{{Name: sub.Job.Service, Task: next.Task}})[0]
	}
	if sub.UniqueName {
		p.checkNameIsFree(next.Name)
	}
	p.checkLimit("one-off jobs", len(c.oneOffs.services)+1, MaxOneOffs)
	if added := jobs.newVolumes(next); len(added) > 0 {
		p.checkLimit("volumes", len(c.volumes)+len(added), MaxVolumes)
	}
	checkSecondServer(p, next)
	p.checkService(next, nil)
	_, err := p.result()
	return next, err
}

// Submit adds the job that Plan has just returned for sub. Answer the user after the records of the next Flush are saved.
// elsewhere has, by the name of a volume, another team that has one of that name.
func (jobs OneOffs) Submit(now time.Time, sub *api.OneOffSubmission, next *spec.Service, by Author, elsewhere map[string]string) {
	c := jobs.core
	c.now, c.author = now, by
	r := &oneOffRecord{
		Shown:    api.OneOff{ID: sub.ID, Name: next.Name, User: by.Name, State: api.OneOffWaiting, Submitted: now},
		Attached: sub.Attached, alone: now, Project: sub.Job.Project, Service: sub.Job.Service,
		AnyNetwork: len(sub.Job.Networks) == 0 && next.Task.NetworkMode == "" && len(next.Task.Ports) == 0 && next.Task.Service == "",
	}
	if sub.Pull != nil {
		r.PullOnly, r.PullFor = true, sub.Pull.Project
	}
	added := jobs.newVolumes(next)
	for _, name := range added[:min(len(added), maxNotes/2)] {
		note := "volume " + name + " is new"
		if team := elsewhere[name]; team != "" {
			note += " and empty; team " + team + " has one of that name too, and to use that one, add --team " + team
		}
		r.Shown.Notes = append(r.Shown.Notes, note)
	}
	o := jobs.add(r, next)
	if earlier := c.results.byHash[o.current.hash]; earlier != nil {
		o.Profile = earlier.Profile
		o.Profile.Days = slices.Clone(o.Profile.Days)
	}
	c.hurried = true
}

// add adds the service for a job.
func (jobs OneOffs) add(r *oneOffRecord, next *spec.Service) oneOff {
	s := jobs.core.newService("", r.Shown.ID)
	s.OneOff = r
	s.setCurrent(s.addVersion(encode(next), next.Task.Image.Resolved, next.Placement.Patterns(), false))
	return oneOff{s}
}

// Kill ends a job for good, and reports whether the core knows it. grace may be nil. Answer the user after the records
// of the next Flush are saved.
func (jobs OneOffs) Kill(now time.Time, id string, grace *spec.Duration) bool {
	jobs.core.now = now
	if s := jobs.core.oneOffs.services[id]; s != nil {
		oneOff{s}.kill(killedByUser, grace)
	}
	_, known := jobs.Get(id)
	return known
}

// GraceOf returns the grace period with which to kill a task, or nil for the task's own.
func (jobs OneOffs) GraceOf(task string) *spec.Duration {
	if s := jobs.core.oneOffs.services[task]; s != nil {
		return s.OneOff.Grace
	}
	return nil
}

// attend counts the clients of a job.
func (jobs OneOffs) attend(ev Attendance) {
	if s := jobs.core.oneOffs.services[ev.Job]; s != nil {
		s.OneOff.clients = ev.Clients
		s.OneOff.alone = jobs.core.now
		s.unsettle()
	}
}

// HasVolume reports whether the core knows a volume.
func (c *Core) HasVolume(name string) bool { return c.volumes[name] != nil }

// newVolumes returns the volumes of a job that the core does not know yet.
func (jobs OneOffs) newVolumes(next *spec.Service) []string {
	return slices.DeleteFunc(next.Task.Volumes(), jobs.core.HasVolume)
}

// networks returns the names of the networks that the tenant's services and jobs use.
func (jobs OneOffs) networks() map[string]bool {
	names := map[string]bool{}
	for _, p := range append(slices.Collect(maps.Values(jobs.core.projects)), jobs.core.oneOffs) {
		for _, s := range p.services {
			for _, n := range s.current.spec.Task.Networks {
				names[n.Name] = true
			}
		}
	}
	delete(names, "")
	return names
}

// checkNetworkName refuses a name that would mean a CNI network, but looks like the network of a project.
func (p *proposal) checkNetworkName(name string, networks map[string]bool) {
	const cni = "for a CNI network of that name, write " + spec.CNIPrefix
	guess := spell.Closest(name, append(sorted.Keys(networks), request.Default))
	if networks[name+"_default"] {
		guess = name + "_default"
	}
	if project, ok := strings.CutSuffix(name, "_default"); guess != "" {
		p.refuse(errs.NotFound, "", "none of your services uses the network %s; did you mean %s? (%s%[1]s)", name, guess, cni)
	} else if ok {
		p.refuse(errs.NotFound, "", "there is no network %s, because project %s is not up; `mezzo services` lists the projects (%s%[1]s)",
			name, project, cni)
	}
}

// checkNameIsFree refuses a name that another job has. A job on an unreachable agent does not count, so that it can be replaced.
func (p *proposal) checkNameIsFree(name string) {
	first := ""
	for id, s := range p.core.oneOffs.services {
		if t := (oneOff{s}).task(); s.OneOff.Shown.Name == name && (t == nil || !t.lost()) && (first == "" || id < first) {
			first = id
		}
	}
	if first != "" {
		p.refuse(errs.Conflict, "", "--name %s: task %s has this name: choose another one, or end that task with `mezzo kill %[2]s`", name, first)
	}
}
