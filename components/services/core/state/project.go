package state

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"mezzo/api/network/request"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/queue"
	"mezzo/internal/sorted"
)

// Project is a named set of services. It is stored as JSON.
type Project struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision"`
	// Release is the number of the current release. It is 0 if the project has none.
	Release uint64 `json:"release,omitempty"`

	Services map[string]*Service `json:"-"`
	Waiting  map[*Service]bool   `json:"-"` // those that wait for their dependencies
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

// NextRevision raises the revision of a project, which it adds if needed, and returns the new one.
func (st *Store) NextRevision(name string) uint64 {
	p := st.ensureProject(name)
	p.Revision++
	st.Journal.Put("project/"+name, p)
	return p.Revision
}

// EachService calls f for all services, sorted by project and name.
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

// NamesFor returns Launch.ProjectNames for a task of p. The cluster network knows a service only from its first task on. Until
// then, its name must not lead to a service of another project in a shared network.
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
	return slices.Clone(names[:min(len(names), request.MaxProjectNames)]) // A launch must not keep the rest in memory.
}

// Origins returns the directories from which a project was submitted, the first one first. The caller must not change them.
func (st *Store) Origins(project string) []api.Origin { return st.origins[project] }

// ProjectsFrom returns the projects that were submitted from the directory of an origin, or from the same place in a clone of its
// repository. It maps each to whether a user has named it apart from its file.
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

// AddOrigin records where an accepted submission came from. o may be nil.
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

// DropOrigins forgets the origins of a project if it has neither a service nor a volume.
func (st *Store) DropOrigins(project string) {
	if st.origins[project] == nil || st.Projects[project] != nil {
		return
	}
	for _, v := range st.Volumes {
		if v.Project == project && !v.IsHostPaths() && !v.External {
			return
		}
	}
	delete(st.origins, project)
	st.Journal.Put("origin/"+project, nil)
}
