package state

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
)

// This file implements claims, which answer the question "which data does this mount get?". Package claims compares
// the answers before and after a request, to find out whether the request would separate a service from its data.
// The answer takes two steps:
//
//	mount ──▶ name    by the service's Claims, which come from its current version, or from a record if it is down
//	name  ──▶ data    by the record of the volume whose own name or alias that is
//
// The kinds of volumes differ only in the first step. The Compose file gives the name of a named or directory
// volume. The name of a per-replica volume contains the replica's number. The name of an anonymous volume is
// derived from the service, the replica and the mount point.
//
// Think of the claims as a table with one row, a Claim, for each pair of a mount and a volume. For example, a
// service with two replicas that mounts "data-{{.Task.Slot}}" at /data and "conf" at /conf has three rows: data-1
// for replica 1, data-2 for replica 2, and conf for all replicas.
//
// In this file, a service is "down" if it was removed, as by `mezzo down`. That does not mean an outage.

// Claims describes what one service mounts; Store.Expand turns it into rows. For an existing service it is derived
// from the current version. When the service is deleted, its Claims are stored as JSON for as long as its project
// has data, so that a later `mezzo up` can still tell which mount the data belonged to, and which services are new.
type Claims struct {
	Project string       `json:"project"`
	Service string       `json:"service"`
	Mounts  []spec.Mount `json:"mounts,omitempty"` // all kinds of mounts, because any of them can hide an anonymous volume
	// Replicas is the highest number of replicas or completions that the service can have. It is 0 for a global
	// service, whose volumes belong to machines.
	Replicas int  `json:"replicas,omitempty"`
	Global   bool `json:"global,omitempty"`
	// KeepsAnonymous is set if anonymous volumes belong to the replicas rather than to single tasks. See
	// spec.Service.KeepsVolumes.
	KeepsAnonymous bool `json:"keeps_anonymous,omitempty"`
	// Former is set in the stored claims of a service that new services may have replaced; see RetireClaims. It contains
	// the claims that the service had. All other fields but Project and Service are then empty, so that the service
	// holds on to no volume.
	Former *Claims `json:"former,omitempty"`
}

// Claim is one row of the table of claims: a mount, and the name of one volume that it gets.
type Claim struct {
	*Claims
	Mount   spec.Mount // for an anonymous volume, only Kind and Target are set
	Replica int        // the replica number that Name contains; 0 if all replicas share the volume
	Name    string     // the volume's own name or an alias; pass it to Store.Lookup
}

// SameMounts reports whether two sets of claims give each replica the same volumes at the same mount points. It
// ignores the number of replicas.
func (c *Claims) SameMounts(other *Claims) bool {
	return slices.Equal(c.Mounts, other.Mounts) && c.KeepsAnonymous == other.KeepsAnonymous && c.Global == other.Global
}

// ClaimsOf returns the claims that a service of project would have with the spec s and the given number of
// replicas.
func ClaimsOf(project string, s *spec.Service, replicas int) *Claims {
	c := &Claims{Project: project, Service: s.Name, Global: s.Global, KeepsAnonymous: s.KeepsVolumes()}
	switch {
	case s.Global:
	// A job's Replicas only limits how many completions run at once.
	case s.Job != nil:
		c.Replicas = s.MostNumbers()
	default:
		c.Replicas = max(MostReplicas(s, replicas), s.MostNumbers())
	}
	for _, m := range s.Task.Mounts {
		c.Mounts = append(c.Mounts, spec.Mount{Kind: m.Kind, Source: m.Source, Subpath: m.Subpath, Target: m.Target, ReadOnly: m.ReadOnly})
	}
	for _, o := range s.Task.Options {
		if o.Key == string(tmpfsMount) {
			target, _, _ := strings.Cut(o.Value, ":")
			c.Mounts = append(c.Mounts, spec.Mount{Kind: tmpfsMount, Target: path.Clean(target)})
		}
	}
	return c
}

// tmpfsMount is the kind of a tmpfs in Claims.Mounts. A spec lists a tmpfs among its options, but it hides data as any mount does.
const tmpfsMount spec.MountKind = "tmpfs"

// Claims returns the claims of the service's current version.
func (s *Service) Claims() *Claims { return ClaimsOf(s.Project, s.Current.Spec, s.Replicas) }

// AdoptedClaims returns the claims of the placeholder versions that are newer than a restored backup, and that
// mount an existing volume where the current version does not. The current version's claims alone would miss that
// data. The result is empty once a user has submitted the service again.
func (s *Service) AdoptedClaims() (all []*Claims) {
	if s.FreezeReason == "" && !s.Current.IsPlaceholder() {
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

// plausibleReplicas returns c.Replicas, capped so that the replicas' own volumes don't exceed MaxVolumes. This
// bounds the work of Expand. Package admission refuses a service above that limit, but it has checked neither
// stored claims nor an adopted version combined with the present number of replicas.
func (c *Claims) plausibleReplicas() int {
	own := map[string]bool{}
	for _, m := range c.Mounts {
		if m.Kind == spec.VolumeMount && spec.PerReplica(m.Source) {
			own[m.Source] = true
		}
	}
	return min(c.Replicas, MaxVolumes/max(len(own), 1))
}

// Expand returns the rows of a service's claims. A shared volume yields one row. A per-replica volume yields a row
// for each replica, and further rows for the volumes that a scale-down has left behind, up to the first missing
// number. For a global service, it yields a row for each number whose volume exists. Each existing anonymous volume
// yields a row unless another mount hides it.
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

// ExpandAll is like Expand, but also finds the volumes of former replicas beyond a gap in the numbers, such as
// data-5 after data-4 was removed. It is slower, because it scans all volumes of the team.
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

// IsUnnamed reports whether a reader of the Compose file can't see that the row exists. That is so for a replica's
// anonymous volume, and for the volume that a global service has on one machine.
func (c Claim) IsUnnamed() bool {
	return c.Global && c.Replica > 0 || c.Mount.Kind == spec.AnonymousMount && c.Replica <= c.Replicas
}

// CountUnnamed returns how many of a service's rows are unnamed (see IsUnnamed) and lead to a volume with data.
func (st *Store) CountUnnamed(c *Claims) (n int) {
	for _, row := range st.Expand(c) {
		if row.IsUnnamed() && st.Lookup(row.Name).HasData() {
			n++
		}
	}
	return n
}

// NumbersOf returns the sorted replica numbers for which a volume exists. source is the name of a per-replica
// volume, with its placeholder. NumbersOf scans all volumes and aliases of the team.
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

// DownClaims returns the stored claims of a project's deleted services, sorted by service name. The caller must not
// modify them.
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

// DownMates returns the own names of the volumes that a deleted service of v's project mounted together with v.
// These volumes must share an agent if the service is to start again. The result may contain v itself and
// duplicates. Global services are ignored.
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

// NeededOnMachine reports whether a volume must stay on its machine: it belongs to that machine (see
// VolumeRecord.Machine), and a service mounts it or a removed global service still claims it. The result is false
// after --leave-data, although a rollback could still return to the volume.
func (st *Store) NeededOnMachine(v *Volume) bool {
	if !v.Machine || len(v.Services) > 0 {
		return v.Machine
	}
	up, down := st.MountedByGlobal(v)
	return up || down
}

// MountedByGlobal reports whether global services of any project mount the volume. up is set if an existing service
// does. down is set if a service that is deleted, or is being removed, still claims it.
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

// LeavesMachine reports whether a volume stops belonging to its machine when its data moves to the place to. It
// does not if the place is the same machine, or if the volume is NeededOnMachine. A new disk at the same address
// counts as the same machine.
func (st *Store) LeavesMachine(v *Volume, to volumes.Place) bool {
	stays := v.Agent == "" || sameAddress(v.Place(), to) || st.Cluster.Same(v.Place(), to)
	return !stays && !st.NeededOnMachine(v)
}

// numberOf reports whether the claims include the volume v, and returns the number of the replica that mounts it,
// or 0 if all replicas share it.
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

// keepClaims stores the claims of a service that is being deleted, if its project has data. It merges in the mounts of
// AdoptedClaims, so that the data of versions that a backup lacks stays claimed too.
func (s *Service) keepClaims() {
	if s.OneOff != nil || s.Current == nil {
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
			// Declare the anonymous mount, so that a mount of the backup's version does not hide the volume.
			if row.Mount.Kind == spec.AnonymousMount && !isKnown(row.Mount) {
				c.Mounts = append(c.Mounts, row.Mount)
			}
		}
		c.Mounts = append(c.Mounts, slices.DeleteFunc(adopted.Mounts, isKnown)...)
	}
	switch st := s.Store; {
	case s.Unclaimed:
		st.retire(c)
		st.releaseNeedlessClaims(s.Project)
	case st.leadsToData(c) || st.needsClaims(s.Project):
		st.saveClaims(c)
	default:
		st.releaseNeedlessClaims(s.Project)
	}
}

func (st *Store) saveClaims(c *Claims) {
	st.addDownClaims(c)
	st.Journal.Put("claims/"+c.Title(), c)
}

// RetireClaims turns the stored claims of a deleted service, if there are any, into Claims.Former. They then serve only
// to compare the service with its own data if it comes back.
func (st *Store) RetireClaims(project, service string) {
	if c := st.downClaims[project][service]; c != nil && c.Former == nil {
		st.releaseClaims(project, service)
		st.retire(c)
	}
}

// retire stores c as Claims.Former if it leads to data of its project. A project that renames a service again and again
// keeps only a limited number of these records.
func (st *Store) retire(c *Claims) {
	retired := &Claims{Project: c.Project, Service: c.Service, Former: c}
	if st.leadsToData(retired) && len(st.downClaims[c.Project]) < maxRetired {
		st.saveClaims(retired)
	}
}

// maxRetired is the number of a project's stored claims from which retire adds no more.
const maxRetired = 100

// leadsToData reports whether a row of the claims leads to data that the service may have written or that its project
// owns, or whether the service may have written to a host path. For retired claims, only the project's own volumes count.
func (st *Store) leadsToData(stored *Claims) bool {
	c := cmp.Or(stored.Former, stored)
	if slices.ContainsFunc(c.Mounts, WritesToPath) && st.Volumes[HostPathsName(c.Project, c.Service)].HasData() {
		return true
	}
	return slices.ContainsFunc(st.Expand(c), func(row Claim) bool {
		v := st.Lookup(row.Name)
		return v.HasOrAwaitsData() && (!row.Mount.ReadOnly && stored.Former == nil || v.Project == c.Project)
	})
}

// ClaimsData reports whether any service of a project claims data, whether the service exists or is down.
func (st *Store) ClaimsData(project string) bool {
	for _, c := range st.downClaims[project] { // The order does not matter.
		if st.leadsToData(c) {
			return true
		}
	}
	for _, s := range cmp.Or(st.Projects[project], &Project{}).Services {
		mounts := s.Current != nil && len(s.Current.Spec.Task.Mounts)+len(s.AnonymousVolumes()) > 0
		if mounts && !s.Unclaimed && st.leadsToData(s.Claims()) {
			return true
		}
	}
	return false
}

// needsClaims reports whether the claims of a project's deleted services must be kept. A deleted volume counts as data,
// because an undelete or an import may bring the data back under the claimed name.
func (st *Store) needsClaims(project string) bool {
	return st.ClaimsData(project) || st.hasTrash(project)
}

// ClaimsOfService returns the claims of the named service: the claims of its current version if it is in the model,
// and otherwise its stored or retired claims. It returns nil if there are none.
func (st *Store) ClaimsOfService(project, service string) *Claims {
	if s := st.Service(project, service); s != nil {
		return s.Claims()
	}
	c := st.downClaims[project][service]
	if c != nil && c.Former != nil {
		return c.Former
	}
	return c
}

// HasDownClaims reports whether claims are stored for the named service, which was deleted, and are not retired.
func (st *Store) HasDownClaims(project, service string) bool {
	c := st.downClaims[project][service]
	return c != nil && c.Former == nil
}

// releaseNeedlessClaims deletes the stored claims of a project's deleted services if the project no longer has data.
func (st *Store) releaseNeedlessClaims(project string) {
	if len(st.downClaims[project]) > 0 && !st.needsClaims(project) {
		for _, c := range st.DownClaims(project) {
			st.releaseClaims(c.Project, c.Service)
		}
	}
}

// releaseClaimsOn applies releaseNeedlessClaims to the projects that own or claim a volume which has been removed.
func (st *Store) releaseClaimsOn(v *Volume) {
	isOn := func(c *Claims) bool {
		_, mounted := c.numberOf(v)
		return mounted
	}
	for _, project := range sorted.Keys(st.downClaims) {
		if project == v.Project || slices.ContainsFunc(st.DownClaims(project), isOn) {
			st.releaseNeedlessClaims(project)
			st.DropOrigins(project)
		}
	}
}

// releaseClaims deletes the stored claims of a deleted service, if there are any. The volumes and their data stay.
func (st *Store) releaseClaims(project, service string) {
	if st.downClaims[project][service] == nil {
		return
	}
	delete(st.downClaims[project], service)
	if len(st.downClaims[project]) == 0 {
		delete(st.downClaims, project)
	}
	st.Journal.Put("claims/"+project+"/"+service, nil)
}

// ClaimVolumes registers the service as a user of exactly the volumes that its current version needs, and creates
// the volume records that are missing. A removed service uses no volumes. An Unclaimed volume joins the service's
// project, unless the service is a one-off job.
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

// WritesTo reports whether the service's current version can write to the volume v, as a named or as an anonymous
// volume.
func (s *Service) WritesTo(v *Volume) bool {
	anonymous := s.Current.Spec.KeepsVolumes() && s.HasAnonymous(v) && !v.HiddenBy(s.Current.Spec.Task.Mounts)
	return anonymous || s.Current.Mounts(s.Current.Writes, v)
}

// Mounts reports whether any of sources leads to vol, for any replica. sources are volume names as the spec gives
// them, such as v.Volumes or v.Writes.
func (v *Version) Mounts(sources []string, vol *Volume) bool {
	return slices.ContainsFunc(vol.Names(), func(name string) bool {
		return slices.ContainsFunc(sources, func(source string) bool { return source == name || spec.SlotOf(source, name) > 0 })
	})
}

// HasAnonymous reports whether v is an anonymous volume of one of the service's replicas.
func (s *Service) HasAnonymous(v *Volume) bool { return s.AnonymousNumber(v) > 0 }

// AnonymousNumber returns the number of the replica that owns v as an anonymous volume, or 0 if v is not an
// anonymous volume of this service.
func (s *Service) AnonymousNumber(v *Volume) int {
	for _, name := range v.Names() {
		if stem, number := spec.AnonymousOwner(name); stem == s.Stem {
			return number
		}
	}
	return 0
}
