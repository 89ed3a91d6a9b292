package claims

import (
	"cmp"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
	"mezzo/orchestrator/core/volumemove"
)

// Planner works out what requests would do to the data of one team. It keeps no state of its own.
type Planner struct {
	// the team's volumes, with their snapshots and transfers
	Volumes *volume.Manager
	// starts the restores and undeletes to which a user agrees
	Mover *volumemove.Mover
}

// Request describes how a submitted file, a rollback or a scale command would change the services of one
// project.
type Request struct {
	Next []*spec.Service // the new specs; a service without one keeps its spec, unless it is removed
	// File is the submitted project file. It is nil for a command such as a rollback or a scale, and every
	// service of the project then counts as still being in the file.
	File *api.Submission
	// WholeRelease is set for the rollback of a whole project. The services of a release once came from one
	// file, so they may write to the same volume without a question. Removed contains the names of the services
	// that the rollback removes from the project.
	WholeRelease bool
	Removed      map[string]bool
	// Returns contains each service that a rollback returns to an earlier version. The volumes of these services
	// existed before, so a missing volume means lost data, and not a first start.
	Returns map[string]Earlier
}

// Earlier describes the version to which a rollback returns a service.
type Earlier struct {
	// Unnamed is release.Kept.Unnamed: how many volumes with data the service had then that its spec does not show
	// (see state.Claim.IsUnnamed).
	Unnamed      int
	ImageVolumes []string // see state.VersionRecord
	// Inspected says that ImageVolumes counts as complete. An automatic rollback always sets it, because it must pause rather than
	// stop a replica whose next task the agent may refuse.
	Inspected bool
}

// Change is the comparison of the claims before and after one request. Planner.Compare creates it, and it lives
// only as long as the request's Proposal. The comparison does not modify the store: it adds questions, warnings
// and refusals to the Proposal, and steps that run only if the Proposal is applied.
type Change struct {
	Planner
	*proposal.Proposal
	Request

	// Rerun and Skip contain the migrations, by service name, that restored data lacks and that the user has
	// chosen to run again or to skip. The caller carries out that choice. Both are nil if the file mounts no
	// restored data.
	Rerun, Skip map[string]bool

	incoming    map[string]state.Restored // the data that the request restores, by the volume's own name
	after       []*state.Claims           // the claims of the services in Next, in the same order
	successors  []*state.Claims           // the elements of after that may replace a service which has left; see isSuccessor
	takenOver   []takeover                // the mounts with data that successors take over
	claimsAfter map[string]*state.Claims  // the elements of after, by service name
	specs       map[string]*spec.Service  // the elements of Next, by service name
	aliases     map[string]*state.Volume  // the aliases that the request adds, and the volume of each
	renamed     map[string]string         // the new current name of each renamed volume, by its own name
	mounts      map[*state.Volume]string  // each volume that the file mounts afterwards, with one name that it uses
	asked       map[string]bool           // the volume names that need no further question about missing data
	posed       map[string]bool           // the mount points that paths.go has already asked about or checked
	rivals      map[*state.Service]bool   // the existing writers that compareWritersOf has asked about
	globals     []*state.Service          // all global services of the team; nil until servicesOf needs them
	sought      string                    // an empty volume whose snapshots the masters still search for, or ""
	later       []func()                  // the steps that must run after the services have changed; see Finish
}

// newChange returns a Change that has compared nothing yet.
func (pl Planner) newChange(p *proposal.Proposal, r Request) *Change {
	c := &Change{Planner: pl, Proposal: p, Request: r, specs: map[string]*spec.Service{}, aliases: map[string]*state.Volume{}}
	c.asked, c.posed, c.claimsAfter = map[string]bool{}, map[string]bool{}, map[string]*state.Claims{}
	c.incoming = map[string]state.Restored{}
	c.rivals, c.renamed = map[*state.Service]bool{}, map[string]string{}
	for _, next := range r.Next {
		c.specs[next.Name] = next
		c.claimsAfter[next.Name] = state.ClaimsOf(p.Plan.Project, next, next.Replicas)
		c.after = append(c.after, c.claimsAfter[next.Name])
	}
	for _, next := range r.Next {
		if c.isSuccessor(next) {
			c.successors = append(c.successors, c.claimsAfter[next.Name])
		}
	}
	return c
}

// Compare works out what a request would do to data. It adds the resulting questions, warnings and refusals to
// p, together with the steps that must run before the services change, such as the rename of a volume. The
// caller then adds its own steps, which change the services, and finally calls Change.Finish.
//
// Compare does nothing if p is already refused. The request may have been refused for exceeding a limit, and
// the comparison needs memory for every volume of every replica.
func (pl Planner) Compare(p *proposal.Proposal, r Request) *Change {
	c := pl.newChange(p, r)
	c.checkOwnMounts()
	if p.Refused() {
		return c
	}
	c.findMounts()
	c.compareMounts()
	c.noteUnasked()
	c.reclaim()
	if len(c.aliases) > 0 {
		c.findMounts()
	}
	if r.File != nil {
		c.askAboutFormerNames()
	}
	c.askAboutSnapshots()
	if r.File != nil {
		c.declareExternal()
		c.askAboutMigrations()
	}
	for _, next := range r.Next {
		mayHaveData := len(next.Task.Mounts)+len(c.aliases) > 0 || c.Store.HasAnonymous(c.project(), next.Name)
		if mayHaveData && !c.isUnchanged(next) {
			c.checkHomes(next)
		}
	}
	c.compareWriters()
	return c
}

// checkOwnMounts refuses a request that adds mounts of a per-replica volume beyond state.MaxMountsOfOwn.
func (c *Change) checkOwnMounts() {
	after, added, total := map[string]map[string]int{}, map[string]int{}, map[string]int{}
	for _, claims := range c.after {
		after[claims.Service] = state.OwnMounts(claims.Mounts)
		for source, n := range after[claims.Service] {
			added[source] += n
		}
	}
	if len(added) == 0 {
		return
	}
	c.Store.EachOwnMounts(func(project, service string, counts map[string]int) {
		for source, n := range counts {
			total[source] += n
			if kept := min(n, after[service][source]); kept > 0 && project == c.project() {
				added[source] -= kept
			}
		}
	})
	for _, source := range sorted.Keys(added) {
		if n := total[source] + added[source]; added[source] > 0 && n > state.MaxMountsOfOwn {
			c.Refuse(errs.Exhausted, "", "the team's services, including those that were removed, would have %d mounts of the volume %s, "+
				"and the limit is %d; mount it less often, or give some services volumes of another name", n, source, state.MaxMountsOfOwn)
		}
	}
}

// Finish adds the steps that must run after the services have changed, such as starting a restore or recording
// the writers of a volume. Call it once, after adding the steps that change the services.
func (c *Change) Finish() {
	for _, step := range c.later {
		c.Do(step)
	}
}

func (c *Change) project() string { return c.Plan.Project }

// lookup returns the volume that a name will refer to after the request, or nil. Unlike Store.Lookup, it sees
// the aliases that the request adds.
func (c *Change) lookup(name string) *state.Volume {
	return cmp.Or(c.aliases[name], c.Store.Lookup(name))
}

// inFile reports whether a service is in the project's file after the request, either with a new spec or
// unchanged (Submission.Keep). For a request without a file, it is always true.
func (c *Change) inFile(name string) bool {
	return c.specs[name] != nil || c.File == nil || slices.Contains(c.File.Keep, name)
}

// stays reports whether a service keeps its present claims, because the request neither gives it a spec nor
// removes it. A service that is missing from the file stays unless the user passes --prune.
func (c *Change) stays(s *state.Service) bool {
	if s.Project != c.project() || s.OneOff != nil {
		return true
	}
	return c.specs[s.Name] == nil && !c.Removed[s.Name] && (c.inFile(s.Name) || !c.File.Prune)
}

// isUnchanged reports whether a service exists and keeps its task, mounts, constraints and platforms, and gains no
// replicas. The request then can't separate the service from its data.
func (c *Change) isUnchanged(next *spec.Service) bool {
	s := c.Store.Service(c.project(), next.Name)
	if !s.Exists() || s.Current.IsPlaceholder() || s.Current.Hash != next.Hash() {
		return false
	}
	was, is := &s.Current.Spec.Placement, &next.Placement
	if !slices.Equal(was.Constraints, is.Constraints) || !slices.Equal(was.Platforms, is.Platforms) {
		return false
	}
	before, after := s.Claims(), c.claimsAfter[next.Name]
	return before.SameMounts(after) && after.Replicas <= before.Replicas
}

// rows returns the rows that a service will have after the request. claims is an element of c.after. In
// addition to the rows of Store.Expand, the result includes the volumes that the service gets only through a
// new alias: anonymous volumes, and per-replica volumes with a number above its replica count.
func (c *Change) rows(claims *state.Claims) []state.Claim {
	all := slices.DeleteFunc(c.Store.Expand(claims), c.dropsMount)
	stem := ""
	for _, name := range sorted.Keys(c.aliases) {
		stem = cmp.Or(stem, spec.AnonymousStem(claims.Project, claims.Service))
		if owner, number := spec.AnonymousOwner(name); owner == stem {
			all = append(all, state.Claim{Claims: claims, Mount: spec.Mount{Kind: spec.AnonymousMount}, Replica: number, Name: name})
		}
		for _, m := range claims.Mounts {
			number := spec.SlotOf(m.Source, name)
			if number > claims.Replicas && c.Store.Lookup(name) == nil {
				all = append(all, state.Claim{Claims: claims, Mount: m, Replica: number, Name: name})
			}
		}
	}
	return all
}

// keptClaims returns the claims of the services that mount volumes, remain in the file, and get no new spec.
func (c *Change) keptClaims() (all []*state.Claims) {
	if project := c.Store.Projects[c.project()]; project != nil {
		for _, s := range project.Sorted() {
			if !s.Removed && c.stays(s) && c.inFile(s.Name) && len(s.Volumes) > 0 {
				all = append(all, s.Claims())
			}
		}
	}
	return all
}

// findMounts fills c.mounts with the volumes that the project mounts after the request. It refuses a file that
// mounts one volume under two names, because the file's author probably believes that they are two volumes.
func (c *Change) findMounts() {
	c.mounts = map[*state.Volume]string{}
	byOwnName := map[string]string{}
	for i, claims := range slices.Concat(c.after, c.keptClaims()) {
		submitted := c.File != nil && i < len(c.after) // A stored version may still use a former name.
		for _, row := range c.rows(claims) {
			own := c.resolve(row.Name)
			if other := byOwnName[own]; other != "" && other != row.Name && submitted && !c.Refused() {
				c.Refuse(errs.Conflict, row.Service, "%s and %s are two names of one volume, which is now called %s; "+
					"use only that name, and a new name for new data", other, row.Name, c.nameAfter(own))
			}
			byOwnName[own], c.mounts[c.lookup(row.Name)] = row.Name, row.Name
		}
	}
	delete(c.mounts, nil)
}

// resolve returns the own name of the volume that a name will refer to after the request. Unlike Store.Resolve,
// it sees the aliases that the request adds.
func (c *Change) resolve(name string) string {
	if v := c.aliases[name]; v != nil {
		return v.Name
	}
	return c.Store.Resolve(name)
}

// declareExternal adds a record for each unknown volume that the file declares as external. The record says
// that the volume exists, so that no launch creates it empty. If the file stops declaring a volume external
// before its data has appeared, a launch may create the volume again.
func (c *Change) declareExternal() {
	project := &c.File.Project
	for _, declared := range project.Volumes {
		v := c.lookup(declared.Name)
		switch {
		case declared.External && v == nil && len(project.Services) > 0:
			if len(c.Volumes.Found(declared.Name)) == 0 {
				c.Warn("no project has made the external volume %s; name the agent that has it in a constraint", declared.Name)
			}
			c.Do(func() {
				r := c.Store.EnsureVolume(declared.Name, project.Name).Edit()
				r.Exists, r.External, r.Ownership = true, true, state.Foreign
			})
		case !declared.External && isAwaitedAsExternal(v, project.Name) && !c.asked[declared.Name]:
			c.Do(func() { startEmpty(v) })
		}
	}
}

// isAwaited reports whether a volume is waiting for data from elsewhere, such as a restore or an external
// volume that no task has used yet. A launch must not create an awaited volume. v may be nil.
func isAwaited(v *state.Volume) bool { return v != nil && v.Stage() == state.DataAwaited }

// isAwaitedAsExternal reports whether a volume is awaited because the project declared it external. v may be
// nil.
func isAwaitedAsExternal(v *state.Volume, project string) bool {
	return isAwaited(v) && v.External && v.Project == project
}

// startEmpty stops waiting for the data of an awaited volume, so that the next launch creates the volume empty.
func startEmpty(v *state.Volume) {
	r := v.Edit()
	r.Exists, r.External = false, false
	r.ClearForeign()
	v.SetRestored(state.Restored{})
	v.RetryUsers()
	v.MarkUsersDirty()
}

// RecordFile updates the records of a project's volumes from a file that was just applied: whether the file
// still mounts each volume (Dropped), whether the project owns it or it is external, which directory it came
// from, and whether it still belongs to a machine. It also forgets the migrations of services that are neither
// in the file nor in the cluster.
func RecordFile(store *state.Store, sub *api.Submission) {
	project, keep := &sub.Project, sub.Keep
	store.ForgetMigrations(project.Name, func(service string) bool {
		return project.Service(service) == nil && !slices.Contains(keep, service) && !store.Service(project.Name, service).Exists()
	})
	declared := map[string]spec.Volume{}
	for _, v := range project.Volumes {
		declared[v.Name] = v
	}
	rows, written := map[*state.Volume]state.Claim{}, map[*state.Volume]bool{}
	for _, s := range cmp.Or(store.Projects[project.Name], &state.Project{}).Sorted() {
		if s.Removed {
			continue
		}
		for _, row := range store.Expand(s.Claims()) {
			v := store.Lookup(row.Name)
			if v != nil && (project.Service(s.Name) != nil || rows[v].Claims == nil) {
				rows[v] = row
			}
			written[v] = written[v] || !row.Mount.ReadOnly
		}
	}
	down := map[*state.Volume]bool{}
	for _, c := range store.DownClaims(project.Name) {
		for _, row := range store.Expand(c) {
			down[store.Lookup(row.Name)] = slices.Contains(keep, c.Service)
		}
	}
	for _, name := range sorted.Keys(store.Volumes) {
		v := store.Volumes[name]
		row, mounted := rows[v]
		inFile := down[v] || mounted && (project.Service(row.Service) != nil || slices.Contains(keep, row.Service))
		if v.Project == project.Name && !v.IsHostPaths() && v.Dropped == inFile {
			v.Edit().Dropped = !inFile
		}
		next := v.VolumeRecord
		isDeclared := slices.ContainsFunc(v.Names(), func(name string) bool { return declared[name].Name != "" })
		switch {
		case v.IsHostPaths(), mounted && project.Service(row.Service) == nil:
			continue
		case mounted && v.Project == project.Name:
			next.External = declared[row.Mount.Source].External || v.External && v.Touched
			next.Directory = declared[row.Mount.Source].Origin
			next.SetOwned(!next.External)
		case v.Project == project.Name && !isDeclared && !down[v]:
			next.SetOwned(false)
		}
		if mounted {
			next.Machine = v.Machine && (row.Global || staysWithMachine(store, v, written[v]))
		}
		sameOwner := next.External == v.External && next.Ownership == v.Ownership && next.Directory == v.Directory
		if !sameOwner || next.Machine != v.Machine {
			*v.Edit() = next
		}
	}
}

// staysWithMachine reports whether a volume still belongs to its machine although a non-global service mounts
// it. It does while a global service mounts it too. If that global service has been removed, a non-global
// writer takes the volume over, but a reader does not.
func staysWithMachine(store *state.Store, v *state.Volume, written bool) bool {
	up, down := store.MountedByGlobal(v)
	return up || down && !written
}

// Scale adds the questions about data for a change of a service's replica count. It asks before a second
// replica would write to the files of the first. If a service without autoscaling grows, it also runs Compare
// and Finish, because the volumes of the new replicas may have snapshots or be on unsuitable agents. Call Scale
// before adding the step that changes the count.
func (pl Planner) Scale(p *proposal.Proposal, s *state.Service, replicas int) {
	askToScale(p, s, replicas)
	if replicas > s.Replicas && s.Current.Spec.Autoscale == nil {
		next := *s.Current.Spec
		next.Replicas = replicas
		pl.Compare(p, Request{Next: []*spec.Service{&next}}).Finish()
	}
}
