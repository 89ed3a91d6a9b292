package claims

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

const shareText = "let them write to it together"

// compareWriters asks before a volume gets a second writer, because two processes that write to the same files
// can destroy a database. Services that one file names together need no question: their author intends the
// sharing. compareWriters also adds the steps that record the permitted writers.
func (c *Change) compareWriters() {
	byVolume := map[string][]string{} // the titles of the services in c.after that write to each volume
	for _, claims := range c.after {
		for _, row := range c.rows(claims) {
			if name := c.resolve(row.Name); !row.Mount.ReadOnly {
				byVolume[name] = append(byVolume[name], claims.Title())
			}
		}
	}
	for _, name := range sorted.Keys(byVolume) {
		c.compareWritersOf(name, byVolume[name])
	}
	if c.File != nil {
		c.recordCompanions()
		c.compareFutureWriters()
	}
}

// compareFutureWriters asks if a service begins to write to the per-replica volumes of a service outside the
// file. It compares the name patterns, so it finds the conflict even before any of the volumes exists.
func (c *Change) compareFutureWriters() {
	added := map[string][]string{} // for each name pattern, the services that begin to write to it
	for _, next := range c.Next {
		s := c.Store.Service(c.project(), next.Name)
		for _, m := range next.Task.Mounts {
			isOwn := state.WritesToVolume(m) && spec.PerReplica(m.Source)
			if isOwn && (!s.Exists() || !slices.Contains(s.Current.Writes, m.Source)) {
				added[m.Source] = append(added[m.Source], next.Name)
			}
		}
	}
	if len(added) == 0 {
		return
	}
	c.Store.EachService(func(other *state.Service) {
		if other.Removed || !c.stays(other) || other.Project == c.project() && c.inFile(other.Name) {
			return
		}
		for _, source := range other.Current.Writes {
			for _, name := range added[source] {
				c.askToShare(name, source, other)
			}
			delete(added, source) // One question for each service is enough.
		}
	})
}

// askToShare asks whether service may write to the per-replica volumes of other, whose name pattern is source.
// With consent, the two services become companions, and are not asked about again. It does not repeat a
// question of compareWritersOf.
func (c *Change) askToShare(service, source string, other *state.Service) {
	title := c.project() + "/" + service
	if c.rivals[other] || slices.Contains(other.Companions, title) || c.Ask(c.secondWriter(source, title, other)) == "" {
		return
	}
	c.later = append(c.later, func() {
		addCompanion(other, title)
		addCompanion(c.Store.Service(c.project(), service), other.Title())
	})
}

// addCompanion records that s may share its per-replica volumes with the service title, unless s has reached
// maxCompanions.
func addCompanion(s *state.Service, title string) {
	if !slices.Contains(s.Companions, title) && len(s.Companions) < maxCompanions {
		s.Edit().Companions = append(slices.Clip(s.Companions), title)
	}
}

// compareWritersOf asks if the volume with the own name name gets a new writer beside an existing one that is
// neither in the same file nor a companion. Unless that question stays unanswered, it records the new set in
// Volume.Writers. next contains the titles ("project/service") of the writers that get a new spec.
func (c *Change) compareWritersOf(name string, next []string) {
	v, all := c.Store.Volumes[name], slices.Clone(next)
	if v != nil {
		c.warnOfJobs(v, next)
		c.askAboutJoiners(v, next)
		isNew := func(title string) bool {
			_, known := slices.BinarySearch(v.Writers, title)
			return !known
		}
		if !slices.ContainsFunc(next, isNew) {
			return
		}
		var strangers []*state.Service
		var newcomer string // a new writer that strangers[0] has no consent to share the volume with
		for _, s := range c.servicesOf(v) {
			if !c.stays(s) || !s.WritesTo(v) {
				continue
			}
			all = append(all, s.Title())
			namedTogether := (c.File != nil || c.WholeRelease) && s.Project == c.project() && c.inFile(s.Name)
			needsConsent := func(title string) bool {
				return isNew(title) && (s.Current.NumberIn(v) == 0 || !slices.Contains(s.Companions, title))
			}
			if i := slices.IndexFunc(next, needsConsent); !namedTogether && i >= 0 {
				strangers, newcomer = append(strangers, s), cmp.Or(newcomer, next[i])
			}
		}
		for _, s := range strangers {
			c.rivals[s] = true
		}
		if len(strangers) > 0 && c.Ask(c.secondWriter(v.Name, newcomer, strangers[0])) == "" {
			return
		}
	}
	slices.Sort(all)
	c.later = append(c.later, func() {
		if v := c.Store.Volumes[name]; v != nil {
			v.Edit().Writers = slices.Compact(all)
			v.MarkUsersDirty()
			c.Store.ReviveOffers()
		}
	})
}

// servicesOf returns the services that may mount a volume. For a machine's volume it adds all global services,
// because v.Services omits a global service while that machine is away or drained.
func (c *Change) servicesOf(v *state.Volume) []*state.Service {
	all := state.SortedServices(v.Services)
	if !v.Machine {
		return all
	}
	if c.globals == nil {
		c.globals = []*state.Service{}
		c.Store.EachService(func(s *state.Service) {
			if !s.Removed && s.Current.Spec.Global {
				c.globals = append(c.globals, s)
			}
		})
	}
	for _, s := range c.globals {
		if !v.Services[s] {
			all = append(all, s)
		}
	}
	return all
}

// secondWriter returns the question whether the service title may write to the volume name beside other.
func (c *Change) secondWriter(name, title string, other *state.Service) api.DataQuestion {
	service := strings.TrimPrefix(title, c.project()+"/")
	advice := fmt.Sprintf("If %s takes its place, run `mezzo down %s` first", service, other.Title())
	if c.File != nil && other.Project == c.project() {
		advice = fmt.Sprintf("If %s takes its place, add --prune", service)
	}
	return api.DataQuestion{
		Kind: api.SecondWriter, Service: service, Volume: name, Share: shareText,
		Text: fmt.Sprintf("%s would write to volume %s beside %s, and two writers can destroy a database. %s",
			service, c.nameAfter(name), other.Title(), advice),
	}
}

// warnOfJobs warns if the new tasks of a service will have to wait for a one-off job that writes to the volume.
// next is as for compareWritersOf.
func (c *Change) warnOfJobs(v *state.Volume, next []string) {
	if len(v.Users) == len(v.Services) {
		return
	}
	for _, s := range state.SortedServices(v.Users) {
		if s.OneOff != nil && !volume.SharesWithAll(s, v) && s.WritesTo(v) {
			c.Warn("task %s writes to volume %s, so new tasks of %s wait for its end; `mezzo kill %[1]s` ends it",
				s.Name, c.nameAfter(v.Name), next[0])
			return
		}
	}
}

// askAboutJoiners asks if a service's new command equals the command of a one-off job that writes to the same
// volume. Joins admitted that job only because it ran a different command. After the request, the same program
// would run twice on one set of files.
func (c *Change) askAboutJoiners(v *state.Volume, next []string) {
	if len(v.Users) == len(v.Services) {
		return
	}
	users := state.SortedServices(v.Users)
	for _, title := range next {
		own := c.specs[strings.TrimPrefix(title, c.project()+"/")]
		if s := c.Store.Service(c.project(), own.Name); own.OneShot() || s.Exists() && sameCommand(s.Current.Spec, own) {
			continue
		}
		i := slices.IndexFunc(users, func(job *state.Service) bool {
			return job.OneOff != nil && slices.Contains(job.OneOff.Joins, v.Name) && sameCommand(job.Current.Spec, own)
		})
		if i >= 0 {
			c.Ask(api.DataQuestion{
				Kind: api.SecondWriter, Service: own.Name, Volume: v.Name, Share: shareText,
				Text: fmt.Sprintf("task %s runs the new command of %s on volume %s, and two writers can destroy a database. "+
					"Wait for its end, or run `mezzo kill %[1]s`", users[i].Name, own.Name, c.nameAfter(v.Name)),
			})
			return
		}
	}
}

func sameCommand(a, b *spec.Service) bool {
	return slices.Equal(a.Task.Command, b.Task.Command) && slices.Equal(a.Task.Entrypoint, b.Task.Entrypoint)
}

// recordCompanions adds the steps that store, for each service of the file, which other services of the file
// write to the same per-replica volumes. These companions may also share the volumes of replicas that are
// created later.
func (c *Change) recordCompanions() {
	bySource := map[string][]string{}
	sources := func(claims *state.Claims) (all []string) {
		for _, m := range claims.Mounts {
			if state.WritesToVolume(m) && spec.PerReplica(m.Source) {
				all = append(all, m.Source)
			}
		}
		return all
	}
	for _, claims := range slices.Concat(c.after, c.keptClaims()) {
		for _, source := range sources(claims) {
			bySource[source] = append(bySource[source], claims.Title())
		}
	}
	for _, claims := range slices.Concat(c.after, c.keptClaims()) {
		var others []string
		for _, source := range sources(claims) {
			others = append(others, bySource[source][:min(len(bySource[source]), maxCompanions)]...)
		}
		slices.Sort(others)
		others = slices.DeleteFunc(slices.Compact(others), func(title string) bool { return title == claims.Title() })
		others = others[:min(len(others), maxCompanions)]
		if s := cmp.Or(c.Store.Service(claims.Project, claims.Service), &state.Service{}); !slices.Equal(s.Companions, others) {
			c.later = append(c.later, func() { c.Store.Service(claims.Project, claims.Service).Edit().Companions = others })
		}
	}
}

// maxCompanions limits the length of Service.Companions. Further services may share only the volumes that exist
// when the file is submitted.
const maxCompanions = 20

// askToScale asks before a service gets a second replica that would write to the same files as the first. It
// does not ask if the service's spec already allows several replicas.
func askToScale(p *proposal.Proposal, s *state.Service, replicas int) {
	if replicas < 2 || s.Replicas > 1 || state.MostReplicas(s.Current.Spec, s.Current.Spec.Replicas) > 1 {
		return
	}
	q := api.DataQuestion{Kind: api.SecondWriter, Service: s.Name, Share: shareText}
	what := state.SoleShare(s.Current.Spec)
	if shared := state.ForSlot(s.Current.Writes, 0); len(shared) > 0 {
		v := p.Store.Lookup(shared[0])
		q.Volume, what = v.CurrentName(), v.Title()
	}
	if what != "" {
		q.Text = fmt.Sprintf("all replicas of %s would write to %s, which can destroy a database", s.Name, what)
		p.Ask(q)
	}
}

// CheckOneOff adds the checks of data for a new one-off job to p. It refuses a job that can't run on the agent
// of its volumes, or that would create an empty volume where `mezzo up` could keep earlier data. It asks if the
// job would be a second writer of a volume. id is the ID of the job or of its array, and next is the job's
// spec.
func (pl Planner) CheckOneOff(p *proposal.Proposal, id string, job *spec.OneOff, next *spec.Service) {
	switch {
	case p.Choice.Leave:
	case job.Project != "" && job.Service != "":
		pl.checkNewNames(p, job, next)
	default:
		pl.askAboutNewVolumes(p, next)
	}
	pl.CheckHome(p, next)
	if p.Choice.Share {
		return
	}
	joins := Joins(p.Store, job, next)
	for _, m := range next.Task.Mounts {
		v := p.Store.Lookup(spec.ForSlot(m.Source, 1))
		if !state.WritesToVolume(m) || v == nil || slices.Contains(joins, v.Name) {
			continue
		}
		if other := activeWriter(v, next, id); other != nil {
			p.Ask(api.DataQuestion{
				Kind: api.SecondWriter, Volume: v.CurrentName(), Share: shareText,
				Text: fmt.Sprintf("%s writes to volume %s, and two writers can destroy a database. Stop it first, or add :ro",
					other.Title(), v.CurrentName()),
			})
		}
	}
}

// CheckHome refuses a one-off job whose volumes are on different agents, or on an agent where the job can't
// run. It only warns if that agent is away.
func (Planner) CheckHome(p *proposal.Proposal, next *spec.Service) {
	var placed []*state.Volume
	for _, name := range state.ForSlot(next.Task.Volumes(), 1) {
		if v := p.Store.Lookup(name); v != nil && v.Agent != "" {
			placed = append(placed, v)
		}
	}
	if len(placed) > 0 {
		if unmet := checkHome(p, state.Draft(next), placed); unmet.Rejects() {
			refuseHome(p, next, placed[0], unmet)
		}
	}
}

// checkNewNames refuses a job that is based on a service in a file, if the job would create an empty volume
// that `mezzo up` would ask about. Once the job had put data under the new name, `mezzo up --keep-data` could
// no longer give that name to the old volume. checkNewNames finds out by comparing the job as if it were that
// service, in a proposal that it discards.
func (pl Planner) checkNewNames(p *proposal.Proposal, job *spec.OneOff, next *spec.Service) {
	if !slices.ContainsFunc(next.Task.Volumes(), func(name string) bool { return !p.Store.Lookup(spec.ForSlot(name, 1)).HasData() }) {
		return
	}
	asService := *next
	asService.Name, asService.Job, asService.Replicas = job.Service, nil, 1
	asService.Task.DisposableVolumes = true
	trial := proposal.New(p.Store, job.Project)
	file := &api.Submission{Project: spec.Project{Name: job.Project}, Prune: true} // The question then doesn't name that flag.
	for _, s := range cmp.Or(p.Store.Projects[job.Project], &state.Project{}).Sorted() {
		// Without the job's file, any of them may be a service that is not deployed, under its former name.
		if len(job.FileServices) == 0 && p.Store.Service(job.Project, job.Service) != nil {
			file.Keep = append(file.Keep, s.Name)
		}
	}
	file.Keep = append(file.Keep, job.FileServices[:min(len(job.FileServices), state.MaxServices)]...)
	if sought := pl.Compare(trial, Request{Next: []*spec.Service{&asService}, File: file}).sought; sought != "" {
		p.Refuse(errs.Conflict, "", "%s", whySought(sought)) // A job's client takes errs.Unavailable for a missing leader.
	}
	for _, q := range trial.Plan.Questions {
		if q.Kind == api.StartsEmpty {
			p.Refuse(errs.Conflict, "", "%s. Run `mezzo up` first, which can keep the data, or pass %s", q.Text, api.LeaveDataFlag)
		}
	}
}

// Joins returns the own names of the volumes that a one-off job may write to beside other writers, without the
// user's consent. These are the volumes that an active workload of the job's project already writes to,
// provided that the job runs a command of its own, and not the command of its long-running service. `mezzo
// exec` could do the same. On any other volume, a service that starts later waits for the job to end.
func Joins(store *state.Store, job *spec.OneOff, next *spec.Service) (names []string) {
	if job.Project == "" || !volume.HasCommand(&next.Task) {
		return nil
	}
	if s := store.Service(job.Project, job.Service); s.Exists() && !s.Current.Spec.OneShot() {
		if slices.ContainsFunc(s.Versions, func(v *state.Version) bool { return v.InUse() && sameCommand(v.Spec, next) }) {
			return nil
		}
	}
	for _, m := range next.Task.Mounts {
		v := store.Lookup(spec.ForSlot(m.Source, 1))
		if !state.WritesToVolume(m) || v == nil {
			continue
		}
		if other := activeWriter(v, next, ""); other != nil && other.Project == job.Project {
			names = append(names, v.Name)
		}
	}
	return names
}

// activeWriter returns a service or job that writes, or is about to write, to the volume v, and so conflicts
// with a one-off job whose spec is next. It returns nil if there is none, and the first in sorted order if
// there are several. It ignores the jobs of the job array whose ID is array, because a retry rejoins jobs that
// were accepted together. array may be empty.
func activeWriter(v *state.Volume, next *spec.Service, array string) (first *state.Service) {
	for s := range v.Users {
		if array != "" && s.OneOff != nil && s.OneOff.Entry.Array == array {
			continue
		}
		idle := (s.Stopped() || s.Replicas == 0 && !s.Current.Spec.Global || s.Current.Spec.OneShot()) && len(s.AllTasks()) == 0
		if s.OneOff != nil {
			idle = volume.SharesWithAll(s, v) || volume.HasCommand(&s.Current.Spec.Task) && volume.HasCommand(&next.Task)
		}
		if !idle && (first == nil || state.CompareServices(s, first) < 0) && s.WritesTo(v) {
			first = s
		}
	}
	return first
}
