package claims

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

// This file contains the rule that decides whether a request needs consent: if a writable mount of a service has data,
// and the service will no longer get that data there, mezzo asks. question.go only chooses the words and the offers.

// loss describes a writable mount with data that its service may no longer get.
type loss struct {
	was  state.Claim   // the row before the request
	data *state.Volume // the volume of that row; nil for an anonymous volume whose first write has not been reported
	host string        // where a task may have made that first write; empty unless data is nil
	// heirs contains the rows that probably replace was. They are a guess, and only serve to word the question.
	heirs []state.Claim
}

// compareMounts applies the rule to each service that gets a new spec, and to each service that a new one may replace.
func (c *Change) compareMounts() {
	var all []loss
	for _, before := range c.claimsOf(c.project()) {
		if after := c.claimsAfter[before.Service]; after != nil && c.mayChangeMounts(before) {
			all = append(all, c.lossesOf(before, []*state.Claims{after})...)
			c.askAboutUnseen(before, after)
		}
	}
	replaced := c.replacedClaims()
	for _, before := range replaced {
		all = append(all, c.lossesOf(before, c.added)...)
		c.askAboutUnseen(before, nil)
	}
	c.askAboutLosses(all)
	for _, after := range c.after {
		c.askAboutOutside(after, c.usedMounts(after), []*state.Claims{after})
	}
	for _, before := range replaced {
		c.askAboutOutside(before, before.Mounts, c.added)
		c.retire(before)
	}
}

// mayChangeMounts reports whether the new spec of a service can give it other data than the claims before do.
func (c *Change) mayChangeMounts(before *state.Claims) bool {
	return !before.SameMounts(c.claimsAfter[before.Service]) || c.returnsToOtherImage(before.Service)
}

// lossesOf returns the writable mounts with data in before that none of the successors has too: with the same volume and
// directory, at the same mount point, and still writable. For a mount that stays, it asks if a new mount covers a part.
func (c *Change) lossesOf(before *state.Claims, successors []*state.Claims) (all []loss) {
	for _, l := range c.dataOf(before) {
		rows := c.rowsAt(l.was, successors)
		same := func(row state.Claim) bool {
			return c.resolve(row.Name) == c.resolve(l.was.Name) && row.Mount.Subpath == l.was.Mount.Subpath && !row.Mount.ReadOnly
		}
		if i := slices.IndexFunc(rows, same); i >= 0 {
			c.askIfCovered(l, rows[i])
		} else {
			all = append(all, l)
		}
	}
	return all
}

// rowsAt returns the rows that some services will have at the mount point of the earlier row was.
func (c *Change) rowsAt(was state.Claim, services []*state.Claims) (all []state.Claim) {
	for _, claims := range services {
		all = append(all, heirIn(claims, was, !c.dropsMount(was))...)
	}
	return all
}

// dataOf returns the writable rows of a service that contain or await data, or to which a task may have written unseen.
func (c *Change) dataOf(before *state.Claims) (all []loss) {
	for _, was := range c.Store.ExpandAll(before) {
		if v := c.Store.Lookup(was.Name); !was.Mount.ReadOnly && v.HasOrAwaitsData() {
			all = append(all, loss{was: c.withTarget(was), data: v})
		}
	}
	s := c.Store.Service(before.Project, before.Service)
	after := c.claimsAfter[before.Service]
	becomesDisposable := c.File != nil && after != nil && !after.KeepsAnonymous
	if s == nil || !before.KeepsAnonymous || becomesDisposable {
		return all
	}
	for _, t := range s.AllTasks() {
		if next := c.specs[s.Name]; next != nil && s.Project == c.project() && t.Version.Hash == next.Hash() {
			continue // The task has the mounts that the request asks for.
		}
		for _, one := range volume.MayHaveWritten(t) {
			if !c.Store.Lookup(one.Name).HasOrAwaitsData() {
				m := spec.Mount{Kind: spec.AnonymousMount, Target: one.Target}
				all = append(all, loss{was: state.Claim{Claims: before, Mount: m, Replica: t.Slot.Number, Name: one.Name}, host: t.Host})
			}
		}
	}
	return all
}

// askAboutUnseen asks if a task of a service has not been seen running, and so may be writing to a VOLUME that is not known yet.
// Any new mount in after may cover that VOLUME. after is nil for a service that a new one may replace.
func (c *Change) askAboutUnseen(before, after *state.Claims) {
	s := c.Store.Service(before.Project, before.Service)
	if s == nil || after != nil && !after.KeepsAnonymous {
		return
	}
	for _, t := range s.AllTasks() {
		isNew := func(m spec.Mount) bool {
			isThere := func(own spec.Mount) bool { return own.Target == m.Target }
			return m.Kind != spec.AnonymousMount && !slices.ContainsFunc(t.Version.Spec.Task.Mounts, isThere)
		}
		if !t.Running.IsZero() || after != nil && !slices.ContainsFunc(after.Mounts, isNew) || !mayHaveUnseenVolume(t) {
			continue
		}
		c.askOnce(api.DataQuestion{
			Kind: api.LeavesData, Service: s.Name, Leave: leaveText,
			Text: fmt.Sprintf("%s data in a VOLUME of its image, if there is any; its task on %s is starting, and has not reported that yet",
				c.describeLoser(state.Claim{Claims: before}), t.Host),
		}, "unseen "+s.Project)
		return
	}
}

// mayHaveUnseenVolume reports whether a task that is starting may have an anonymous volume about which dataOf knows nothing.
func mayHaveUnseenVolume(t *state.Task) bool {
	s, own := t.Service(), t.Version.Spec
	if !own.KeepsVolumes() || !isInspected(s, own) {
		return own.KeepsVolumes()
	}
	hasVolumes := func(v *state.Version) bool { return len(v.ImageVolumes) > 0 && sameImage(v.Spec, own) }
	hasReported := func(other *state.Task) bool { return other.HasAnonymous() && sameImage(other.Version.Spec, own) }
	return slices.ContainsFunc(s.Versions, hasVolumes) && !slices.ContainsFunc(s.AllTasks(), hasReported)
}

// withTarget completes the mount point of an anonymous volume from its name, if the service declares a mount there
// before or after the request. The record of an imported or restored volume lacks the mount point.
func (c *Change) withTarget(row state.Claim) state.Claim {
	if row.Mount.Kind != spec.AnonymousMount {
		return row
	}
	prefix := spec.AnonymousPrefix(row.Project, row.Service, row.Replica)
	for _, m := range slices.Concat(row.Mounts, cmp.Or(c.claimsAfter[row.Service], row.Claims).Mounts) {
		if spec.AnonymousName(prefix, m.Target) == row.Name {
			row.Mount.Target = m.Target
		}
	}
	return row
}

// claimsOf returns the present claims of a project's services, including the services that have been removed.
func (c *Change) claimsOf(project string) (all []*state.Claims) {
	if p := c.Store.Projects[project]; p != nil {
		for _, s := range p.Sorted() {
			all = append(append(all, s.Claims()), s.AdoptedClaims()...)
		}
	}
	for _, down := range c.Store.DownClaims(project) {
		if c.Store.Service(project, down.Service) == nil {
			all = append(all, cmp.Or(down.Former, down))
		}
	}
	return all
}

// isNew reports whether a service is new to the project: it does not exist, and any claims that it had are retired.
func (c *Change) isNew(service string) bool {
	if s := c.Store.Service(c.project(), service); s != nil {
		return s.Removed && s.Unclaimed
	}
	return !c.Store.HasDownClaims(c.project(), service)
}

// replacedClaims returns the claims of the services that the request's new services may replace. A file does not say
// whether a service was renamed, so any new service may be any service that the project no longer contains. Without
// a new service the result is empty: a service that is only removed keeps its claims.
func (c *Change) replacedClaims() []*state.Claims {
	if len(c.added) == 0 {
		return nil
	}
	own := slices.DeleteFunc(c.claimsOf(c.project()), c.isRetired)
	if len(own) == 0 && c.File != nil && c.File.Origin != nil {
		return c.claimsOfFormerProjects(c.File.Origin)
	}
	return slices.DeleteFunc(own, func(before *state.Claims) bool { return c.contains(before.Service) })
}

// isRetired reports whether an earlier request has already compared these claims with its new services; see retire.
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

// retire adds the step that retires an element of replacedClaims, so that later new services don't raise its questions
// again. The step runs only if a new service gets each of its mounts with data, or the user has answered the question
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

// dropsMount reports whether a row is an anonymous volume whose mount point its service may no longer have, because
// neither the new spec nor, as far as is known, its image declares that mount point.
//
// For a new image it returns false, because the agent does not start an image that lacks the VOLUME with a replica's
// data. The agent makes no such check for a version that has worked before and whose VOLUMEs are known, so a rollback to
// that version needs the question.
func (c *Change) dropsMount(row state.Claim) bool {
	after := c.claimsAfter[row.Service]
	if row.Mount.Kind != spec.AnonymousMount || after == nil || row.Project != c.project() {
		return false
	}
	declares := func(claims *state.Claims) bool {
		isIt := func(m spec.Mount) bool { return m.Target == row.Mount.Target }
		return claims != nil && slices.ContainsFunc(claims.Mounts, isIt)
	}
	if declares(after) || c.returnsToImageWith(row) {
		return false
	}
	v := c.Store.Lookup(row.Name)
	comesFromImage := v == nil || v.Name == row.Name && !v.NeedsNoImage // An agent mounts a renamed volume in any image.
	imageLacksIt := c.returnsToOtherImage(row.Service) && c.returnsToInspected(row.Service)
	return declares(c.Store.ClaimsOfService(c.project(), row.Service)) || comesFromImage && imageLacksIt
}

// heirAt returns the row that the mount m of a service produces for the same replica as the earlier row was. It
// returns false if m gives that replica no lasting volume. A volume that all replicas share counts as the
// volume of replica 1, so it can succeed the per-replica volume of replica 1, and the other way round.
func heirAt(claims *state.Claims, m spec.Mount, was state.Claim) (state.Claim, bool) {
	heir := state.Claim{Claims: claims, Mount: m, Replica: max(was.Replica, 1)}
	switch {
	case m.Kind == spec.AnonymousMount && claims.KeepsAnonymous:
		prefix := spec.AnonymousPrefix(claims.Project, claims.Service, heir.Replica)
		heir.Name = spec.AnonymousName(prefix, m.Target)
		if was.Mount.Kind == spec.AnonymousMount { // Its Target may be truncated or unknown, so reuse the end of its name.
			heir.Name = prefix + strings.TrimPrefix(was.Name, spec.AnonymousPrefix(was.Project, was.Service, was.Replica))
		}
	case m.Kind != spec.VolumeMount:
		return heir, false
	case spec.PerReplica(m.Source):
		heir.Name = spec.ForSlot(m.Source, heir.Replica)
	case heir.Replica > 1:
		return heir, false
	default:
		heir.Name, heir.Replica = m.Source, 0
	}
	return heir, true
}

// heirIn returns the row of a service that is at the same mount point as the earlier row was. The result has at
// most one element. If image is set and was is an anonymous volume, heirIn assumes that the service's image
// declares the same VOLUME, so the spec need not declare the mount point.
func heirIn(claims *state.Claims, was state.Claim, image bool) []state.Claim {
	m := spec.Mount{Kind: spec.AnonymousMount, Target: was.Mount.Target}
	if i := slices.IndexFunc(claims.Mounts, func(other spec.Mount) bool { return other.Target == m.Target }); i >= 0 {
		m = claims.Mounts[i]
	} else if hidden := (&state.Volume{VolumeRecord: state.VolumeRecord{Target: m.Target}}).HiddenBy(claims.Mounts); hidden ||
		!image || was.Mount.Kind != spec.AnonymousMount {
		return nil
	}
	if heir, ok := heirAt(claims, m, was); ok {
		return []state.Claim{heir}
	}
	return nil
}
