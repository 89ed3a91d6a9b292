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
	"mezzo/components/services/gang"
	"mezzo/components/services/queue"
	"mezzo/internal/sorted"
	"mezzo/internal/spell"
)

// MaxOneOffs limits the one-off jobs of a tenant that wait or run.
const MaxOneOffs = 20_000

// maxArrayBytes limits the memory of one array. Its records take at most half as much.
const maxArrayBytes = 9 << 20

// maxNotes limits api.OneOff.Notes.
const maxNotes = 10

// killedByUser is the message of a job that a user has killed before it had a task.
const killedByUser = "it was killed before it started"

// OneOffs is the part of a Core that accepts, finds and ends one-off jobs.
type OneOffs struct{ core *Core }

// OneOffs returns the one-off jobs of the tenant.
func (c *Core) OneOffs() OneOffs { return OneOffs{c} }

// Get returns the state of a one-off job or an array, without Team and FrameworkID, and whether the core knows it.
func (jobs OneOffs) Get(id string) (api.OneOff, bool) {
	if s := jobs.core.oneOffs.services[id]; s != nil {
		return s.OneOff.Shown, true
	}
	if a := jobs.core.line.arrays[id]; a != nil {
		return a.Show(), true
	}
	if r := jobs.core.line.results.byID[id]; r != nil {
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
	for _, problem := range queue.Check(sub) {
		p.refuse(errs.Invalid, "", "%s", problem)
	}
	if sub.Terms.Gang != 0 {
		for _, problem := range gang.Check(sub, &next.Task) {
			p.refuse(errs.Invalid, "", "%s", problem)
		}
	}
	if p.refusal.Class != nil {
		return nil, &p.refusal
	}
	jobs.checkPrerequisites(p, sub.Terms.After)
	if sub.Terms.Count() > 0 {
		jobs.checkArray(p, sub, next)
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
	p.checkLimit("one-off jobs", len(c.oneOffs.services)+max(sub.Terms.Count(), 1), MaxOneOffs)
	checkNewVolumes(p, len(jobs.newVolumes(next)))
	checkSecondServer(p, next)
	p.checkService(next, nil)
	_, err := p.result()
	return next, err
}

// checkPrerequisites refuses those that are unknown, or have failed. A job can only wait for earlier ones, so there is no cycle.
func (jobs OneOffs) checkPrerequisites(p *proposal, after []api.Prerequisite) {
	for _, one := range after {
		if job, known := jobs.Get(one.ID); !known {
			p.refuse(errs.NotFound, "", "after: %s", jobs.Unknown(one.ID))
		} else if why := queue.Unmet(one, &job); !job.Ended.IsZero() && why != "" {
			p.refuse(errs.Conflict, "", "after: %s; run that again, or use --after-any", why)
		}
	}
}

// checkArray refuses an array that is too large for one entry of the log, or whose elements collide with other jobs or each other.
func (jobs OneOffs) checkArray(p *proposal, sub *api.OneOffSubmission, next *spec.Service) {
	t := sub.Terms
	each := versionBytes(len(encode(next))+prerequisiteBytes*len(t.After), next.Placement.Patterns())
	if most := maxArrayBytes / each; int64(t.Count()) > most {
		p.refuse(errs.Exhausted, "", "array: a task of this size can have %d elements; submit several arrays, or move data into files", most)
	}
	for i := range t.Count() {
		id := api.ElementID(sub.ID, i)
		if _, known := jobs.Get(id); known || jobs.core.tasks[id] != nil || jobs.core.images.pulls[id] != nil {
			p.refuse(errs.Conflict, "", "id: %s exists, so it can't be an element; choose another ID", id)
			break
		}
	}
	if task := &next.Task; t.Array > 1 && t.Parallel != 1 && len(task.Command)+len(task.Entrypoint) == 0 {
		if i := slices.IndexFunc(task.Mounts, writesToVolume); i >= 0 {
			p.refuse(errs.Conflict, "", "the elements would run the same image on volume %s, and two writers can destroy its data; "+
				"add :ro, a command or --parallel=1", task.Mounts[i].Source)
		}
	}
}

// Submit adds the job or the array that Plan has just returned for sub. Answer the user after the records of the next Flush
// are saved. elsewhere maps a volume's name to another team that has a volume with the same name.
func (jobs OneOffs) Submit(now time.Time, sub *api.OneOffSubmission, next *spec.Service, by Author, elsewhere map[string]string) {
	c := jobs.core
	c.now, c.author = now, by
	r := &oneOffRecord{
		Shown:    api.OneOff{ID: sub.ID, Name: next.Name, User: by.Name, State: api.OneOffWaiting, Submitted: now, Priority: sub.Terms.Priority},
		Entry:    queue.NewEntry(now, sub.Terms),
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
	c.revive.hurried = true
	if sub.Terms.Count() == 0 {
		jobs.add(next, r)
		return
	}
	a := &queue.Array{Shown: r.Shown, Parallel: sub.Terms.Parallel}
	a.Shown.Array.Count = sub.Terms.Count()
	if sub.Terms.Gang > 0 {
		a.Gang, r.AnyNetwork = gang.New(sub), false
	}
	c.line.arrays[sub.ID] = a
	c.store.put(arrayKey(sub.ID), a)
	elements := make([]*oneOffRecord, sub.Terms.Count())
	for i := range elements {
		e := *r
		e.Shown.ID, e.Shown.Notes, e.Entry.Array, e.Entry.Index = api.ElementID(sub.ID, i), nil, sub.ID, i
		e.Attached = e.Attached && i == 0 // The first rank counts the clients of a gang.
		elements[i] = &e
	}
	jobs.add(next, elements...)
}

// add adds a service with the spec next for each job. It starts from the usage that an earlier job with that task has measured.
func (jobs OneOffs) add(next *spec.Service, all ...*oneOffRecord) {
	c, data, patterns := jobs.core, encode(next), next.Placement.Patterns()
	for _, r := range all {
		s := c.newService("", r.Shown.ID)
		s.OneOff = r
		s.setCurrent(s.addVersion(data, next.Task.Image.Resolved, patterns, false))
		if earlier := c.line.results.byHash[s.current.hash]; earlier != nil {
			s.Profile = earlier.Profile
			s.Profile.Days = slices.Clone(s.Profile.Days)
		}
		c.line.enter(oneOff{s})
	}
}

// Kill ends a job or all elements of an array for good, and reports whether the core knows the ID. grace may be nil. Answer the
// user after the records of the next Flush are saved.
func (jobs OneOffs) Kill(now time.Time, id string, grace *spec.Duration) bool {
	jobs.core.now = now
	if s := jobs.core.oneOffs.services[id]; s != nil {
		oneOff{s}.kill(killedByUser, grace)
	}
	if a := jobs.core.line.arrays[id]; a != nil {
		a.Killed = true
		jobs.core.store.put(arrayKey(id), a)
		for i := range a.Shown.Array.Count {
			if s := jobs.core.oneOffs.services[api.ElementID(id, i)]; s != nil && s.OneOff.Entry.Array == id {
				oneOff{s}.kill(killedByUser, grace)
			}
		}
	}
	_, known := jobs.Get(id)
	return known
}

// GraceOf returns the grace period with which to kill a task, or nil for the task's own.
func (jobs OneOffs) GraceOf(task string) *spec.Duration {
	if t := jobs.core.tasks[task]; t != nil && t.slot.service.OneOff != nil {
		return t.slot.service.OneOff.Grace
	}
	return nil
}

// attend counts the clients of a job.
func (jobs OneOffs) attend(ev Attendance) {
	s := jobs.core.oneOffs.services[ev.Job]
	if a := jobs.core.line.arrays[ev.Job]; a != nil && a.Gang != nil {
		s = rankOf(jobs.core, a, 0).service
	} else if s != nil && (oneOff{s}).isRank() {
		return
	}
	if s != nil {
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
