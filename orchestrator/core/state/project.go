package state

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"mezzo/api/mesos/network/request"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/queue"
)

// Project is a named set of services that are deployed together. Its tagged fields are stored as JSON.
type Project struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision"` // counts the changes of the project; see NextRevision
	// Release is the number of the current release. It is 0 if the project has none.
	Release uint64 `json:"release,omitempty"`
	// ReleasesSince is the Revision at which `mezzo down` last deleted the releases. Their numbers then begin at 1 again, so the
	// release numbers in older versions, which remain while their tasks stop, no longer apply.
	ReleasesSince uint64 `json:"releases_since,omitempty"`

	Services map[string]*Service `json:"-"` // by name; includes services that are being removed
	Waiting  map[*Service]bool   `json:"-"` // the services that wait for their dependencies; see SetWaiting
}

// ensureProject returns the project with a name, and adds it if it is unknown. The empty name stands for Store.OneOffs.
func (st *Store) ensureProject(name string) *Project {
	if name == "" {
		return st.OneOffs
	}
	if st.Projects[name] == nil {
		st.Projects[name] = &Project{Name: name, Services: map[string]*Service{}, Waiting: map[*Service]bool{}}
	}
	return st.Projects[name]
}

// NextRevision increments and saves the revision of the named project, and returns the new value. It creates the
// project if necessary.
func (st *Store) NextRevision(name string) uint64 {
	p := st.ensureProject(name)
	p.Revision++
	st.Journal.Put("project/"+name, p)
	return p.Revision
}

// EachService calls f for each service of each project, sorted by project and name. That includes services that are
// being removed, but not one-off jobs.
func (st *Store) EachService(f func(*Service)) {
	for _, name := range sorted.Keys(st.Projects) {
		for _, s := range st.Projects[name].Sorted() {
			f(s)
		}
	}
}

// EachServiceAndOneOff is like EachService, and then calls f for the one-off jobs.
func (st *Store) EachServiceAndOneOff(f func(*Service)) {
	st.EachService(f)
	for _, s := range st.OneOffs.Sorted() {
		f(s)
	}
}

// Sorted returns the project's services in the order of CompareServices.
func (p *Project) Sorted() []*Service { return sortServices(maps.Values(p.Services), len(p.Services)) }

// SortedServices returns the members of a set in the order of CompareServices.
func SortedServices(set map[*Service]bool) []*Service { return sortServices(maps.Keys(set), len(set)) }

func sortServices(services iter.Seq[*Service], count int) []*Service {
	all := slices.AppendSeq(make([]*Service, 0, count), services)
	slices.SortFunc(all, CompareServices)
	return all
}

// CompareServices orders services by project and name. One-off jobs come first, in the order of the queue.
func CompareServices(a, b *Service) int {
	if a.OneOff != nil && b.OneOff != nil {
		return queue.Compare(&a.OneOff.Shown, &a.OneOff.Entry, &b.OneOff.Shown, &b.OneOff.Entry)
	}
	return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(a.Name, b.Name))
}

// NamesFor returns Launch.ProjectNames for a task of p: the network aliases of the project's services in the
// networks that t joins, sorted and limited to request.MaxProjectNames. It returns nil unless t joins a network
// that other projects may share.
//
// The cluster network learns of a service only with its first task. Without this list, the name "db" could resolve
// to another project's service in a shared network until this project's "db" has started.
func (p *Project) NamesFor(t *spec.Task) (names []string) {
	isShared := func(n spec.Network) bool { return !strings.HasPrefix(n.Name, p.Name+"_") }
	if p.Name == "" || !slices.ContainsFunc(t.Networks, isShared) {
		return nil
	}
	for _, s := range p.Services {
		if s.Removed {
			continue
		}
		for _, theirs := range s.Current.Spec.Task.Networks {
			if slices.ContainsFunc(t.Networks, func(n spec.Network) bool { return n.Name == theirs.Name }) {
				names = append(names, theirs.Aliases...)
			}
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	// Clone, so that the launch does not keep the truncated part of the slice in memory.
	return slices.Clone(names[:min(len(names), request.MaxProjectNames)])
}

// Origins returns the directories from which a project was submitted, the oldest first. The result is empty if the
// project's name is free, as when only deleted volumes are left. The caller must not modify the result.
func (st *Store) Origins(project string) []api.Origin {
	if st.origins[project] == nil || !st.holdsName(project) {
		return nil
	}
	return st.origins[project]
}

// ProjectsFrom finds the projects that were submitted from the same directory as o, or from the same path in
// another clone of its repository. The result maps each project's name to whether it is an instance, that is,
// whether a user gave it another name than its Compose file implies.
func (st *Store) ProjectsFrom(o *api.Origin) (instance map[string]bool) {
	instance = map[string]bool{}
	for project, origins := range st.origins {
		for _, known := range origins {
			sameClone := o.Remote != "" && known.Remote == o.Remote && known.Path == o.Path
			if sameClone || known.Host == o.Host && known.Dir == o.Dir {
				instance[project] = instance[project] || known.Instance
			}
		}
	}
	return instance
}

// AddOrigin records the directory from which an accepted submission came. Beyond api.MaxOrigins, it keeps the first
// origin and the latest ones. o may be nil.
func (st *Store) AddOrigin(project string, o *api.Origin) {
	known := st.origins[project]
	if o == nil || st.Projects[project] == nil || slices.Contains(known, *o) {
		return
	}
	next := slices.Clone(known)
	i := slices.IndexFunc(next, func(old api.Origin) bool { return old.Host == o.Host && old.Dir == o.Dir })
	if i >= 0 {
		next[i] = *o
	} else {
		next = append(next, *o)
	}
	if len(next) > api.MaxOrigins { // A pipeline may use a new directory each time.
		next = slices.Delete(next, 1, 2)
	}
	st.origins[project] = next
	st.Journal.Put("origin/"+project, next)
}

// DropOrigins deletes a project's origins once the project has no services and no volumes left, not even in the trash.
// A deleted volume may come back, and a later rename of the project must then still ask about it.
func (st *Store) DropOrigins(project string) {
	if st.origins[project] != nil && !st.holdsName(project) && !st.hasTrash(project) {
		st.ForgetOrigins(project)
	}
}

// ForgetOrigins deletes a project's origins, if it has any.
func (st *Store) ForgetOrigins(project string) {
	if st.origins[project] != nil {
		delete(st.origins, project)
		st.Journal.Put("origin/"+project, nil)
	}
}

// holdsName reports whether a project has services or volumes, so that no other application may take its name. Host paths and
// external volumes don't count, but a volume of another project does if a deleted service still claims to write to it.
func (st *Store) holdsName(project string) bool {
	if st.Projects[project] != nil {
		return true
	}
	for _, v := range st.Volumes {
		if v.Project == project && !v.IsHostPaths() && !v.External {
			return true
		}
	}
	isWritten := func(row Claim) bool {
		v := st.Lookup(row.Name)
		return !row.Mount.ReadOnly && v.HasData() && !v.External
	}
	return slices.ContainsFunc(st.DownClaims(project), func(c *Claims) bool { return slices.ContainsFunc(st.Expand(c), isWritten) })
}
