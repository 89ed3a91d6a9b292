package claims

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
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

// compareMounts applies the rule to each service that gets a new spec, and to each service that a successor may replace.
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
		all = append(all, c.lossesOf(before, c.successors)...)
		c.askAboutUnseen(before, nil)
	}
	c.askAboutLosses(all)
	for _, after := range c.after {
		c.askAboutOutside(after, c.usedMounts(after), []*state.Claims{after})
	}
	for _, before := range replaced {
		c.askAboutOutside(before, before.Mounts, c.successors)
		c.retire(before)
	}
	c.askAboutNewVolumes(replaced)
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
			c.noteTakeover(takeover{l.was, rows[i].Service, c.resolve(l.was.Name), l.where()})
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
// Any new mount in after may cover that VOLUME. after is nil for a service that a successor may replace.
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
