package core

import (
	"slices"

	api "mezzo/api/services"
)

// Origins returns the directories from which a project was submitted, the first one first. The caller must not change them.
func Origins(c *Core, project string) []api.Origin { return c.origins[project] }

// addOrigin records where an accepted submission came from. o may be nil.
func addOrigin(c *Core, project string, o *api.Origin) {
	known := c.origins[project]
	if o == nil || c.projects[project] == nil || slices.Contains(known, *o) {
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
	c.origins[project] = next
	c.store.put("origin/"+project, next)
}

// dropOrigins forgets the origins of a project if it has neither a service nor a volume.
func dropOrigins(c *Core, project string) {
	if c.origins[project] == nil || c.projects[project] != nil {
		return
	}
	for _, v := range c.volumes {
		if v.Project == project && !v.standIn() && !v.External {
			return
		}
	}
	delete(c.origins, project)
	c.store.put("origin/"+project, nil)
}
