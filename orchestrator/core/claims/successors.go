package claims

import (
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
)

// This file covers the services that leave a project. A file does not say whether such a service lives on under another name, and
// no name proves that it doesn't. So each service that may get a new volume is a possible successor of each service that has left.

// isSuccessor reports whether a service may get a volume that it has not had: it is new, the file gives it a writable mount, or
// the file gives it the image of a service that leaves anonymous volumes behind.
func (c *Change) isSuccessor(next *spec.Service) bool {
	if isNew := c.isNew(next.Name); isNew || c.File == nil {
		return isNew
	}
	s := c.Store.Service(c.project(), next.Name)
	leavesImage := func(other *state.Service) bool {
		return sameImage(other.Current.Spec, next) && !c.contains(other.Name) && c.Store.HasAnonymous(other.Project, other.Name)
	}
	return len(c.newMounts(c.claimsAfter[next.Name])) > 0 ||
		s != nil && !sameImage(s.Current.Spec, next) && slices.ContainsFunc(s.Parent.Sorted(), leavesImage)
}

// newMounts returns the mounts in after that can keep data, and that the service does not have now.
func (c *Change) newMounts(after *state.Claims) []spec.Mount {
	var had []spec.Mount
	if !c.isNew(after.Service) {
		had = c.Store.ClaimsOfService(after.Project, after.Service).Mounts
	}
	return slices.DeleteFunc(slices.Clone(after.Mounts), func(m spec.Mount) bool {
		return c.storageOf(after, m) == "" || slices.Contains(had, m)
	})
}

// storageOf returns the own name of the volume to which a mount lets the first replica write, or else the host path or the share.
// It returns "" if the mount keeps no data.
func (c *Change) storageOf(claims *state.Claims, m spec.Mount) string {
	if row, isVolume := heirAt(claims, m, state.Claim{}); isVolume && !m.ReadOnly {
		return c.resolve(row.Name)
	}
	if state.WritesToPath(m) || state.WritesToShare(m) {
		return locationOf(m)
	}
	return ""
}

// askAboutNewVolumes asks if one successor takes over the data of a replaced service, while another gets a new volume. Either of
// them may be the replaced service. Call it after the other questions, because a volume that --keep-data renames is not new.
func (c *Change) askAboutNewVolumes(replaced []*state.Claims) {
	isLeft := map[string]bool{} // the results of storageOf for the replaced services
	for _, v := range c.aliases {
		isLeft[v.Name] = true
	}
	for _, before := range replaced {
		for _, m := range before.Mounts {
			isLeft[c.storageOf(before, m)] = true
		}
	}
	getsNew := slices.DeleteFunc(slices.Clone(c.successors), func(after *state.Claims) bool {
		return !slices.ContainsFunc(c.newMounts(after), func(m spec.Mount) bool { return !isLeft[c.storageOf(after, m)] })
	})
	for _, taken := range c.takenOver {
		was := taken.was
		lacksIt := func(after *state.Claims) bool {
			return c.storageOf(after, mountAt(after.Mounts, was.Mount.Target)) != c.storageOf(was.Claims, was.Mount)
		}
		// A renamed project keeps the names of its services, so a namesake that has the data is the service itself.
		namesake := c.claimsAfter[was.Service]
		if i := slices.IndexFunc(getsNew, lacksIt); i >= 0 && (namesake == nil || lacksIt(namesake)) {
			c.askOnce(api.DataQuestion{
				Kind: api.StartsEmpty, Service: was.Service, Volume: taken.volume, Leave: "go on, and " + leaveText,
				Text: fmt.Sprintf("%s gets a new volume; if it replaces %s, it would no longer get its data in %s, because %s takes over %s",
					getsNew[i].Service, c.title(state.Claim{Claims: was.Claims}), was.Mount.Target, taken.by, taken.where),
			}, was.Mount.Target)
		}
	}
}

// takeover is a mount with data that a successor has in place of a replaced service.
type takeover struct {
	was    state.Claim
	by     string // the successor's name
	volume string // the own name; "" for a host path or a share
	where  string // describes the data for a question
}

// noteTakeover records a mount with data that some service has after the request, if that mount comes from a replaced service.
func (c *Change) noteTakeover(t takeover) {
	if c.isReplaced(t.was.Claims) {
		c.takenOver = append(c.takenOver, t)
	}
}

// isNew reports whether a service is new to the project: it does not exist, and any claims that it had are retired.
func (c *Change) isNew(service string) bool {
	if s := c.Store.Service(c.project(), service); s != nil {
		return s.Removed && s.Unclaimed
	}
	return !c.Store.HasDownClaims(c.project(), service)
}

// replacedClaims returns the claims of the services that the project no longer contains. Without a successor the result is empty: a
// service that is only removed keeps its claims.
func (c *Change) replacedClaims() []*state.Claims {
	if len(c.successors) == 0 {
		return nil
	}
	own := slices.DeleteFunc(c.claimsOf(c.project()), c.isRetired)
	if len(own) == 0 && c.File != nil && c.File.Origin != nil {
		return c.claimsOfFormerProjects(c.File.Origin)
	}
	return slices.DeleteFunc(own, func(before *state.Claims) bool { return c.contains(before.Service) })
}

// isRetired reports whether an earlier request has already compared these claims with its successors; see retire.
func (c *Change) isRetired(claims *state.Claims) bool {
	if s := c.Store.Service(claims.Project, claims.Service); s != nil {
		return s.Unclaimed
	}
	return !c.Store.HasDownClaims(claims.Project, claims.Service)
}

// contains reports whether a service is a part of the project after the request. A service that keeps running although
// the file lacks it is not.
func (c *Change) contains(service string) bool {
	if c.File != nil {
		return c.inFile(service)
	}
	return c.specs[service] != nil || !c.Removed[service] && c.Store.Service(c.project(), service).Exists()
}

// claimsOfFormerProjects returns the claims that a new project may replace, because it may be another project from its
// directory under a new name. These are the other project's services that are removed, or whose name the file uses. If
// the user has named either project apart from its file, two instances are intended, and the plan only warns.
func (c *Change) claimsOfFormerProjects(origin *api.Origin) (all []*state.Claims) {
	others := c.Store.ProjectsFrom(origin)
	for _, project := range sorted.Keys(others) {
		found := slices.DeleteFunc(c.claimsOf(project), func(before *state.Claims) bool {
			return c.isRetired(before) || c.specs[before.Service] == nil && c.Store.Service(project, before.Service).Exists()
		})
		startsEmpty := func(before *state.Claims) bool {
			after := c.claimsAfter[before.Service]
			return after != nil && slices.ContainsFunc(c.dataOf(before), func(l loss) bool {
				return l.data != nil && slices.ContainsFunc(heirIn(after, l.was, true), c.isEmpty)
			})
		}
		if !others[project] && !origin.Instance {
			all = append(all, found...)
		} else if slices.ContainsFunc(found, startsEmpty) {
			c.Warn("project %s comes from this directory too, and keeps its data; %s starts with empty volumes", project, c.project())
		}
	}
	return all
}

func (c *Change) isEmpty(row state.Claim) bool { return !c.lookup(row.Name).HasData() }

// retire adds the step that retires an element of replacedClaims, so that later successors don't raise its questions
// again. The step runs only if a successor gets each of its mounts with data, or the user has answered the question
// about that mount. If the service comes back, it is compared with its retired claims, and also counts as new.
func (c *Change) retire(before *state.Claims) {
	s := c.Store.Service(before.Project, before.Service)
	if s.Exists() && s.Project != c.project() { // It is still a part of its own project.
		return
	}
	c.Do(func() {
		if s != nil {
			s.Edit().Unclaimed = true
		}
		c.Store.RetireClaims(before.Project, before.Service)
		c.Store.DropOrigins(before.Project)
	})
}

// reclaim adds the steps that give their claims back to the running services that are a part of the project again.
func (c *Change) reclaim() {
	project := c.Store.Projects[c.project()]
	if project == nil || c.File == nil && !c.WholeRelease {
		return
	}
	for _, s := range project.Sorted() {
		if s.Unclaimed && !s.Removed && c.contains(s.Name) {
			c.Do(func() { s.Edit().Unclaimed = false })
		}
	}
}
