package state

import (
	"slices"

	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// The table of claims says which mount gets which data. It has two parts:
//
//	mount ──▶ name    the Claims of each service: from its current version, or from a record if the service is down
//	name  ──▶ data    the record of the volume that has the name, as its own or as an alias
//
// The kinds of volumes differ only in how a mount becomes a name. A named or directory volume has it in the file, a per-replica
// volume has the replica's number in it, and an anonymous volume gets it from the service, the replica and the mount point.

// Claims is what one service mounts. It is stored as JSON once the service is down, for as long as it has data.
type Claims struct {
	Project string       `json:"project"`
	Service string       `json:"service"`
	Mounts  []spec.Mount `json:"mounts,omitempty"` // of all kinds, because each can hide an anonymous volume
	// Replicas is how many replicas or completions it has. It is 0 for a global service, whose volumes belong to machines.
	Replicas int  `json:"replicas,omitempty"`
	Global   bool `json:"global,omitempty"`
	// KeepsAnonymous is the result of spec.Service.KeepsVolumes.
	KeepsAnonymous bool `json:"keeps_anonymous,omitempty"`
}

// Claim is one row of the table.
type Claim struct {
	*Claims
	Mount   spec.Mount // that of an image's VOLUME has only Kind and Target
	Replica int        // the number in Name; 0 if all replicas share the volume
	Name    string     // see Store.Lookup
}

// HasOwn reports whether the row's volume has data of the row's project. That includes data which the project has kept under a
// new name while another one still used it. v may be nil.
func (c Claim) HasOwn(v *Volume) bool {
	return v.HasOrAwaitsData() && (v.Project == c.Project || v.Name != c.Name)
}

// ClaimsOf returns the claims that a service would have with a spec and a number of replicas.
func ClaimsOf(project string, s *spec.Service, replicas int) *Claims {
	c := &Claims{Project: project, Service: s.Name, Global: s.Global, KeepsAnonymous: s.KeepsVolumes()}
	switch {
	case s.Global:
	case s.Job != nil: // Its replicas only say how many completions run at once.
		c.Replicas = s.MostNumbers()
	default:
		c.Replicas = max(MostReplicas(s, replicas), s.MostNumbers())
	}
	for _, m := range s.Task.Mounts {
		c.Mounts = append(c.Mounts, spec.Mount{Kind: m.Kind, Source: m.Source, Subpath: m.Subpath, Target: m.Target, ReadOnly: m.ReadOnly})
	}
	return c
}

// Claims returns those of the current version.
func (s *Service) Claims() *Claims { return ClaimsOf(s.Project, s.Current.Spec, s.Replicas) }

// AdoptedClaims returns those of the versions that have come after a restored backup, and mount data where the current one does not.
// There are none once a user has submitted the service again.
func (s *Service) AdoptedClaims() (all []*Claims) {
	if s.Frozen == "" && !s.Current.IsPlaceholder() {
		return nil
	}
	type use struct {
		data            *Volume
		target, subpath string
	}
	useOf := func(row Claim) use { return use{s.Store.Lookup(row.Name), row.Mount.Target, row.Mount.Subpath} }
	claimed := map[use]bool{}
	for _, row := range s.Store.Expand(s.Claims()) {
		claimed[useOf(row)] = true
	}
	isFurther := func(row Claim) bool { return useOf(row).data != nil && !claimed[useOf(row)] }
	for _, v := range s.Versions {
		if !v.IsPlaceholder() || v.Number <= s.CurrentNumber || v.Created.Before(s.Rollout.Started) {
			continue
		}
		if c := ClaimsOf(s.Project, v.Spec, s.Replicas); slices.ContainsFunc(s.Store.Expand(c), isFurther) {
			all = append(all, c)
		}
	}
	return all
}

// Title returns PROJECT/SERVICE.
func (c *Claims) Title() string { return c.Project + "/" + c.Service }

// plausibleReplicas returns c.Replicas, or less if that many replicas would have more volumes than a team may have. Admission refuses
// such a service, but stored claims, or an adopted version with the present number of replicas, have not passed it.
func (c *Claims) plausibleReplicas() int {
	own := map[string]bool{}
	for _, m := range c.Mounts {
		if m.Kind == spec.VolumeMount && spec.PerReplica(m.Source) {
			own[m.Source] = true
		}
	}
	return min(c.Replicas, MaxVolumes/max(len(own), 1))
}

// Expand returns the rows of a service. They include the volumes of the replicas that it had before a scale down. A global service
// has a row for each volume that exists, and any service has one for each anonymous volume that exists.
func (st *Store) Expand(c *Claims) (all []Claim) {
	replicas := c.plausibleReplicas()
	for _, m := range c.Mounts {
		switch {
		case m.Kind != spec.VolumeMount:
		case !spec.PerReplica(m.Source):
			all = append(all, Claim{c, m, 0, m.Source})
		case c.Global:
			for _, number := range st.NumbersOf(m.Source) {
				all = append(all, Claim{c, m, number, spec.ForSlot(m.Source, number)})
			}
		default:
			for number := 1; number <= replicas || st.Lookup(spec.ForSlot(m.Source, number)) != nil; number++ {
				all = append(all, Claim{c, m, number, spec.ForSlot(m.Source, number)})
			}
		}
	}
	if !c.KeepsAnonymous || len(st.anonymous) == 0 {
		return all
	}
	byReplica := st.anonymous[spec.AnonymousStem(c.Project, c.Service)]
	for _, number := range sorted.Keys(byReplica) {
		for _, name := range byReplica[number] {
			if v := st.Lookup(name); !v.HiddenBy(c.Mounts) {
				all = append(all, Claim{c, spec.Mount{Kind: spec.AnonymousMount, Target: v.Target}, number, name})
			}
		}
	}
	return all
}

// ExpandAll is like Expand, but also has the volumes of former replicas above one that was removed. It looks at all volumes.
func (st *Store) ExpandAll(c *Claims) []Claim {
	all := st.Expand(c)
	for _, m := range c.Mounts {
		if c.Global || m.Kind != spec.VolumeMount || !spec.PerReplica(m.Source) {
			continue
		}
		last := c.plausibleReplicas()
		for st.Lookup(spec.ForSlot(m.Source, last+1)) != nil {
			last++
		}
		for _, number := range st.NumbersOf(m.Source) {
			if number > last {
				all = append(all, Claim{c, m, number, spec.ForSlot(m.Source, number)})
			}
		}
	}
	return all
}

// IsUnnamed reports whether the file does not show that the row exists: it is an anonymous volume of a replica, or that of a machine.
func (c Claim) IsUnnamed() bool {
	return c.Global && c.Replica > 0 || c.Mount.Kind == spec.AnonymousMount && c.Replica <= c.Replicas
}

// CountUnnamed returns how many of the unnamed rows of a service have data.
func (st *Store) CountUnnamed(c *Claims) (n int) {
	for _, row := range st.Expand(c) {
		if row.IsUnnamed() && st.Lookup(row.Name).HasData() {
			n++
		}
	}
	return n
}

// NumbersOf returns the numbers for which a per-replica volume exists, sorted.
func (st *Store) NumbersOf(source string) (numbers []int) {
	for _, names := range []map[string]*Volume{st.Volumes, st.aliases} {
		for name := range names {
			if number := spec.SlotOf(source, name); number > 0 {
				numbers = append(numbers, number)
			}
		}
	}
	slices.Sort(numbers)
	return numbers
}

// DownClaims returns the claims of a project's services that are down, sorted by service. The caller must not change them.
func (st *Store) DownClaims(project string) (all []*Claims) {
	for _, name := range sorted.Keys(st.downClaims[project]) {
		all = append(all, st.downClaims[project][name])
	}
	return all
}

// OwnMounts counts the mounts of per-replica volumes in some lists of mounts, by their source. Of several lists, the highest count wins.
func OwnMounts(lists ...[]spec.Mount) map[string]int {
	most := map[string]int{}
	for _, mounts := range lists {
		counts := map[string]int{}
		for _, m := range mounts {
			if m.Kind == spec.VolumeMount && spec.PerReplica(m.Source) {
				counts[m.Source]++
				most[m.Source] = max(most[m.Source], counts[m.Source])
			}
		}
	}
	return most
}

// EachOwnMounts calls f with the result of OwnMounts for each service of the team, also for those that are down, in any order. It
// covers all versions to which a service can return without a command.
func (st *Store) EachOwnMounts(f func(project, service string, counts map[string]int)) {
	st.EachService(func(s *Service) {
		lists := [][]spec.Mount{s.Current.Spec.Task.Mounts}
		for _, v := range s.Launchable() {
			lists = append(lists, v.Spec.Task.Mounts)
		}
		f(s.Project, s.Name, OwnMounts(lists...))
	})
	for project, all := range st.downClaims {
		for service, c := range all {
			if st.Service(project, service) == nil {
				f(project, service, OwnMounts(c.Mounts))
			}
		}
	}
}

// DownMates returns the own names of the volumes that a service which is down mounts together with a volume of its project.
func (st *Store) DownMates(v *Volume) (names []string) {
	for _, c := range st.DownClaims(v.Project) {
		switch number, mounted := c.numberOf(v); {
		case !mounted || c.Global:
		case number == 0:
			for _, row := range st.Expand(c) {
				names = append(names, row.Name)
			}
		default:
			for _, m := range c.Mounts {
				if m.Kind == spec.VolumeMount {
					names = append(names, spec.ForSlot(m.Source, number))
				}
			}
			if c.KeepsAnonymous {
				names = append(names, st.anonymous[spec.AnonymousStem(c.Project, c.Service)][number]...)
			}
		}
	}
	return st.ResolveAll(names)
}

// NeededOnMachine reports whether a volume belongs to its machine, and a global service mounts it, also one that is down. After
// --leave-data it is false, although a rollback could still return to the volume.
func (st *Store) NeededOnMachine(v *Volume) bool {
	if !v.Machine || len(v.Services) > 0 {
		return v.Machine
	}
	up, down := st.MountedByGlobal(v)
	return up || down
}

// MountedByGlobal reports whether global services of any project mount a volume: some that are up, and some that are or go down.
func (st *Store) MountedByGlobal(v *Volume) (up, down bool) {
	mounts := func(c *Claims) bool {
		_, mounted := c.numberOf(v)
		return c.Global && mounted
	}
	st.EachService(func(s *Service) {
		if s.Current.Spec.Global && mounts(s.Claims()) {
			up, down = up || !s.Removed, down || s.Removed && !s.Unclaimed
		}
	})
	for project := range st.downClaims {
		down = down || slices.ContainsFunc(st.DownClaims(project), mounts)
	}
	return up, down
}

// LeavesMachine reports whether a volume no longer belongs to its machine once its data is at a place. A new disk at the same address
// is the same machine.
func (st *Store) LeavesMachine(v *Volume, to volumes.Place) bool {
	stays := v.Agent == "" || sameAddress(v.Place(), to) || st.Cluster.Same(v.Place(), to)
	return !stays && !st.NeededOnMachine(v)
}

// numberOf returns Claim.Replica of the row that leads to a volume.
func (c *Claims) numberOf(v *Volume) (number int, mounted bool) {
	for _, name := range v.Names() {
		for _, m := range c.Mounts {
			if number := spec.SlotOf(m.Source, name); m.Kind == spec.VolumeMount && (number > 0 || m.Source == name) {
				return number, true
			}
		}
		if stem, number := spec.AnonymousOwner(name); number > 0 && c.KeepsAnonymous && stem == spec.AnonymousStem(c.Project, c.Service) {
			return number, true
		}
	}
	return 0, false
}

func (st *Store) addDownClaims(c *Claims) {
	if st.downClaims[c.Project] == nil {
		st.downClaims[c.Project] = map[string]*Claims{}
	}
	st.downClaims[c.Project][c.Service] = c
}

// keepClaims saves the claims of a service that is being deleted, if its project has data there.
func (s *Service) keepClaims() {
	if s.OneOff != nil || s.Current == nil || s.Unclaimed {
		return
	}
	c := s.Claims()
	for _, adopted := range s.AdoptedClaims() {
		isKnown := func(m spec.Mount) bool {
			same := func(own spec.Mount) bool {
				return own.Source == m.Source && own.Target == m.Target && own.Subpath == m.Subpath
			}
			return slices.ContainsFunc(c.Mounts, same)
		}
		for _, row := range s.Store.Expand(adopted) {
			if row.Mount.Kind == spec.AnonymousMount && !isKnown(row.Mount) { // A mount of the backup must not hide it.
				c.Mounts = append(c.Mounts, row.Mount)
			}
		}
		c.Mounts = append(c.Mounts, slices.DeleteFunc(adopted.Mounts, isKnown)...)
	}
	if s.Store.hasOwnData(c) {
		s.Store.addDownClaims(c)
		s.Store.Journal.Put("claims/"+c.Title(), c)
	}
}

func (st *Store) hasOwnData(c *Claims) bool {
	return slices.ContainsFunc(st.Expand(c), func(row Claim) bool { return row.HasOwn(st.Lookup(row.Name)) })
}

// ClaimsOfService returns the claims of a service, also if it is down, or nil.
func (st *Store) ClaimsOfService(project, service string) *Claims {
	if s := st.Service(project, service); s != nil {
		return s.Claims()
	}
	return st.downClaims[project][service]
}

// HasDownClaims reports whether a service is down, and has claims.
func (st *Store) HasDownClaims(project, service string) bool {
	return st.downClaims[project][service] != nil
}

// ReleaseEmptyClaims forgets the claims of a project's services that are down, and no longer have data of that project.
func (st *Store) ReleaseEmptyClaims(project string) {
	for _, c := range st.DownClaims(project) {
		if !st.hasOwnData(c) {
			st.ReleaseClaims(c.Project, c.Service)
		}
	}
}

// ReleaseClaims forgets the claims of a service that is down, if it has some. Its data stays.
func (st *Store) ReleaseClaims(project, service string) {
	if st.downClaims[project][service] == nil {
		return
	}
	delete(st.downClaims[project], service)
	if len(st.downClaims[project]) == 0 {
		delete(st.downClaims, project)
	}
	st.Journal.Put("claims/"+project+"/"+service, nil)
}

// ClaimVolumes makes the service a user of the volumes of its current version, and of no others.
func (s *Service) ClaimVolumes() {
	for _, v := range s.Volumes {
		delete(v.Users, s)
		delete(v.Services, s)
	}
	s.Store.Compaction.Removed(2 * len(s.Volumes))
	s.Volumes = nil
	if s.Removed {
		return
	}
	project, _ := s.Origin()
	for _, name := range s.VolumesWith(s.Current) {
		v := s.Store.EnsureMounted(s.Current, name, project)
		if v.Unclaimed && s.OneOff == nil {
			r := v.Edit()
			r.Project, r.Unclaimed = s.Project, false
		}
		v.Users[s] = true
		if s.OneOff == nil {
			v.Services[s] = true
		}
		s.Volumes = append(s.Volumes, v)
	}
}

// WritesTo reports whether the current version of a service writes to one of its volumes.
func (s *Service) WritesTo(v *Volume) bool {
	anonymous := s.Current.Spec.KeepsVolumes() && s.HasAnonymous(v) && !v.HiddenBy(s.Current.Spec.Task.Mounts)
	return anonymous || s.Current.Mounts(s.Current.Writes, v)
}

// Mounts reports whether one of some names in the version's spec leads to a volume, for any replica.
func (v *Version) Mounts(sources []string, vol *Volume) bool {
	return slices.ContainsFunc(vol.Names(), func(name string) bool {
		return slices.ContainsFunc(sources, func(source string) bool { return source == name || spec.SlotOf(source, name) > 0 })
	})
}

// HasAnonymous reports whether a volume is an anonymous one of the service.
func (s *Service) HasAnonymous(v *Volume) bool { return s.AnonymousNumber(v) > 0 }

// AnonymousNumber returns the number of the service's replica that has a volume as an anonymous one, or 0.
func (s *Service) AnonymousNumber(v *Volume) int {
	for _, name := range v.Names() {
		if stem, number := spec.AnonymousOwner(name); stem == s.Stem {
			return number
		}
	}
	return 0
}
