package claims

import (
	"cmp"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/proposal"
	"mezzo/components/services/core/relocation"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/volume"
	"mezzo/internal/sorted"
)

// Planner compares claims for one team.
type Planner struct {
	Volumes *volume.Manager
	Mover   *relocation.Mover
}

// Request describes the services of a project after a request.
type Request struct {
	Next []*spec.Service // the services that get a spec
	// File is nil for a command, which leaves all other services in the file.
	File *api.Submission
	// WholeRelease is set for the rollback of a project, whose services have been in one file. Removed has those that it takes down.
	WholeRelease bool
	Removed      map[string]bool
	// Returns has the services that a rollback gives an earlier version, each with release.Kept.Unnamed. Their volumes have existed.
	Returns map[string]int
}

// Change is the difference that one request makes.
type Change struct {
	Planner
	*proposal.Proposal
	Request

	// Rerun and Skip have the migrations that restored data lacks, by the user's answer.
	Rerun, Skip map[string]bool

	incoming    map[string]state.Restored // the data that the request restores, by the own name of its volume
	after       []*state.Claims           // of Next, in that order
	claimsAfter map[string]*state.Claims  // the same, by name
	specs       map[string]*spec.Service  // Next, by name
	aliases     map[string]*state.Volume  // those that the request adds
	renamed     map[string]string         // the current names after the request, by the own names of the volumes that it renames
	mounts      map[*state.Volume]string  // a name by which the project's file mounts each volume afterwards
	asked       map[string]bool           // the names for which there is a question about their data
	posed       map[string]bool           // the paths that have had their question, or need none
	rivals      map[*state.Service]bool   // the writers about which compareWritersOf has asked
	globals     []*state.Service          // all global services of the team; nil until servicesOf needs them
	sought      string                    // a name without data whose snapshots the masters still look for, if there is one
	later       []func()                  // the steps that need the services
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
	return c
}

// Compare adds the questions of a request to its proposal, and the steps that must come before the changes of services. Call
// Finish after those. It does nothing for a request that is refused already: that may exceed a limit, and the comparison takes memory
// for each volume of each replica.
func (pl Planner) Compare(p *proposal.Proposal, r Request) *Change {
	c := pl.newChange(p, r)
	if c.checkOwnMounts(); p.Refused() {
		return c
	}
	c.findMounts()
	c.compareMounts()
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
			c.Refuse(errs.Exhausted, "", "the team's services, including those that are down, would have %d mounts of the volume %s, "+
				"and the limit is %d; mount it less often, or give some services volumes of another name", n, source, state.MaxMountsOfOwn)
		}
	}
}

// Finish adds the steps that follow the changes of services.
func (c *Change) Finish() {
	for _, step := range c.later {
		c.Do(step)
	}
}

func (c *Change) project() string { return c.Plan.Project }

// lookup is like Store.Lookup after the request.
func (c *Change) lookup(name string) *state.Volume {
	return cmp.Or(c.aliases[name], c.Store.Lookup(name))
}

// inFile reports whether the project's file has a service, also if the request leaves it as it is.
func (c *Change) inFile(name string) bool {
	return c.specs[name] != nil || c.File == nil || slices.Contains(c.File.Keep, name)
}

// stays reports whether a service keeps its present claims.
func (c *Change) stays(s *state.Service) bool {
	if s.Project != c.project() || s.OneOff != nil {
		return true
	}
	return c.specs[s.Name] == nil && !c.Removed[s.Name] && (c.inFile(s.Name) || !c.File.Prune)
}

// isUnchanged reports whether a service exists, and keeps its task, its number of replicas and its constraints.
func (c *Change) isUnchanged(next *spec.Service) bool {
	s := c.Store.Service(c.project(), next.Name)
	if !s.Exists() || s.Current.IsPlaceholder() || s.Current.Hash != next.Hash() ||
		!slices.Equal(s.Current.Spec.Placement.Constraints, next.Placement.Constraints) {
		return false
	}
	before, after := s.Claims(), c.claimsAfter[next.Name]
	return sameMounts(before, after) && after.Replicas <= before.Replicas
}

func sameMounts(a, b *state.Claims) bool {
	return slices.Equal(a.Mounts, b.Mounts) && a.KeepsAnonymous == b.KeepsAnonymous && a.Global == b.Global
}

// rows returns the rows of one of c.after, with the anonymous volumes that the request gives it.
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

// dropsMount reports whether the request takes the mount point of a row's anonymous volume out of its service. The core then does
// not assume that the image has a VOLUME there.
func (c *Change) dropsMount(row state.Claim) bool {
	after := c.claimsAfter[row.Service]
	if row.Mount.Kind != spec.AnonymousMount || after == nil {
		return false
	}
	declares := func(claims *state.Claims) bool {
		isIt := func(m spec.Mount) bool { return m.Target == row.Mount.Target }
		return claims != nil && slices.ContainsFunc(claims.Mounts, isIt)
	}
	return !declares(after) && declares(c.Store.ClaimsOfService(c.project(), row.Service))
}

// keptClaims returns those of the file's services that the request leaves as they are.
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

// findMounts fills c.mounts. It refuses a file that has two names for one volume, because its user takes them for two.
func (c *Change) findMounts() {
	c.mounts = map[*state.Volume]string{}
	byOwnName := map[string]string{}
	for i, claims := range slices.Concat(c.after, c.keptClaims()) {
		submitted := c.File != nil && i < len(c.after) // A stored version may have any name.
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

// resolve is like Store.Resolve after the request.
func (c *Change) resolve(name string) string {
	if v := c.aliases[name]; v != nil {
		return v.Name
	}
	return c.Store.Resolve(name)
}

// declareExternal adds the external volumes that the core does not know. No launch will create them.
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
				r.Exists, r.External, r.Foreign, r.Owned = true, true, true, false
			})
		case !declared.External && isAwaitedAsExternal(v, project.Name) && !c.asked[declared.Name]:
			c.Do(func() { startEmpty(v) })
		}
	}
}

// isAwaited reports whether a volume should get its data from elsewhere, and has not. v may be nil.
func isAwaited(v *state.Volume) bool { return v != nil && v.Exists && !v.Touched }

// isAwaitedAsExternal reports whether the project has declared the volume external, and its data has not come. v may be nil.
func isAwaitedAsExternal(v *state.Volume, project string) bool {
	return isAwaited(v) && v.External && v.Project == project
}

// startEmpty lets a launch create a volume that was awaited.
func startEmpty(v *state.Volume) {
	r := v.Edit()
	r.Exists, r.External, r.Foreign = false, false, false
	v.SetRestored(state.Restored{})
	v.RetryUsers()
	v.MarkUsersDirty()
}

// RecordFile stores what a file that was just submitted says about the volumes of its project.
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
			next.Owned, next.Directory = !next.External && !v.Foreign, declared[row.Mount.Source].Origin
		case v.Project == project.Name && !isDeclared && !down[v]:
			next.Owned = false
		}
		if mounted {
			next.Machine = v.Machine && (row.Global || staysWithMachine(store, v, written[v]))
		}
		sameOwner := next.External == v.External && next.Owned == v.Owned && next.Directory == v.Directory
		if !sameOwner || next.Machine != v.Machine {
			*v.Edit() = next
		}
	}
}

// staysWithMachine reports whether a volume still belongs to its machine although a service that is not global mounts it. A writer
// takes it over from a global service that is down.
func staysWithMachine(store *state.Store, v *state.Volume, written bool) bool {
	up, down := store.MountedByGlobal(v)
	return up || down && !written
}

// Scale is like Compare and Finish for a service that only gets another number of replicas. Call it before that change is added.
func (pl Planner) Scale(p *proposal.Proposal, s *state.Service, replicas int) {
	askToScale(p, s, replicas)
	if replicas > s.Replicas && s.Current.Spec.Autoscale == nil {
		next := *s.Current.Spec
		next.Replicas = replicas
		pl.Compare(p, Request{Next: []*spec.Service{&next}}).Finish()
	}
}
