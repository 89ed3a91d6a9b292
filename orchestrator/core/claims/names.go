package claims

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// This file handles renames. Users know a volume by exactly one name, its current name; see state/alias.go.
// Somebody who writes a former name into a file may want a new volume, such as a staging copy, and would
// silently get the production data. So a submitted file may use a former name only to rename the volume back,
// with the user's consent.

// nameAfter translates a volume's own name to the name that users will see after the request.
func (c *Change) nameAfter(own string) string {
	return cmp.Or(c.renamed[own], c.Store.CurrentName(own))
}

// Ask adds a question to the proposal, and returns the text of the answer that the user's flags select, or ""
// if the question is unanswered. q.Volume must be an own name; Ask replaces it with the name that users see.
func (c *Change) Ask(q api.DataQuestion) (answer string) {
	q.Volume = c.nameAfter(q.Volume)
	return c.Proposal.Ask(q)
}

// askAboutFormerNames asks, for each former name that the file mounts, whether to rename the volume back to
// that name. It refuses the request if whyNoRename forbids the rename.
//
// After a rollback, services may have the former name in their mounts already. If the file changes none of those
// mounts, no service gets data that it lacks now, so the volume is renamed back without a question.
func (c *Change) askAboutFormerNames() {
	seen, changed := map[string]bool{}, c.namesInChangedMounts()
	for _, claims := range c.after {
		for _, row := range c.rows(claims) {
			own := c.resolve(row.Name)
			current := c.nameAfter(own)
			if current == row.Name || seen[own] || c.Refused() {
				continue
			}
			seen[own] = true
			text := api.Renamed(row.Name, current) + "; use that name in the file, or a new name for new data"
			if row.Mount.Kind == spec.AnonymousMount {
				text = fmt.Sprintf("%s would get its former anonymous volume in %s, which is now called %s", c.title(row), row.Mount.Target, current)
			}
			v := c.Store.Volumes[own]
			if why := c.whyNoRename(row, v); why != "" {
				c.Refuse(errs.Conflict, row.Service, "%s. This file can't rename the volume back, because %s", text, why)
				continue
			}
			if !changed[row.Name] && v.HasOrAwaitsData() && v.Project == c.project() {
				c.Warn("volume %s gets its former name %s back, and keeps its data", current, row.Name)
				c.rename(own, row)
				continue
			}
			q := api.DataQuestion{Kind: api.FormerName, Service: row.Service, Volume: own, Text: text}
			q.Keep = "rename the volume back to " + row.Name + ", with its data"
			if !v.HasOrAwaitsData() { // The volume was removed. askAboutSnapshots asks about its deleted data and snapshots.
				q.Leave = "use the name " + row.Name + " again"
			}
			if c.Ask(q) != "" {
				c.rename(own, row)
			}
		}
	}
}

// namesInChangedMounts returns the volume names of the services that are new, or whose mounts the request changes.
func (c *Change) namesInChangedMounts() map[string]bool {
	names := map[string]bool{}
	for _, after := range c.after {
		if before := c.Store.ClaimsOfService(after.Project, after.Service); before == nil || c.isRetired(before) || !before.SameMounts(after) {
			for _, row := range c.rows(after) {
				names[row.Name] = true
			}
		}
	}
	return names
}

// whyNoRename returns why the file must not rename the volume v back to the name in row, or "" if it may. The
// rename must not take the volume away from another project, or from a service that keeps using the current
// name. v is nil if the volume has been removed.
func (c *Change) whyNoRename(row state.Claim, v *state.Volume) string {
	isExternal := func(declared spec.Volume) bool { return declared.External && declared.Name == row.Mount.Source }
	switch {
	case v == nil:
		return ""
	case v.Project != c.project() && v.Project != "" && slices.ContainsFunc(c.File.Project.Volumes, isExternal):
		return "it belongs to project " + v.Project
	case v.Project != c.project() && v.HasData() && c.File.Origin != nil && c.File.Origin.Instance:
		return "this is a further instance of the project"
	}
	for _, s := range state.SortedServices(v.Services) {
		isGuest := s.Project != c.project() && v.Project == c.project()
		hasCurrentName := func(other state.Claim) bool { return other.Name == v.CurrentName() }
		if !isGuest && c.stays(s) && slices.ContainsFunc(c.Store.Expand(s.Claims()), hasCurrentName) {
			return fmt.Sprintf("%s uses the new name; run `mezzo down %[1]s` first", s.Title())
		}
	}
	return ""
}

// rename adds the step that makes heir.Name the current name of the volume whose own name is own. heir.Name
// must be a former name of that volume, or a name without data.
func (c *Change) rename(own string, heir state.Claim) {
	before := c.nameAfter(own)
	c.renamed[own] = heir.Name
	c.Do(func() {
		if v := c.Store.Volumes[own]; v != nil {
			c.giveName(v, heir)
		}
		c.Store.Rename(heir.Name)
		c.Store.Report(api.Event{
			Kind: api.VolumeEvent, Scope: api.Scope{Project: c.project(), Service: heir.Service}, Message: api.Renamed(before, heir.Name),
		})
	})
}

// giveName makes heir.Name refer to the volume v, as an alias if v does not have that name yet. If v belongs to
// another project and no service mounts it any more, v joins the request's project.
func (c *Change) giveName(v *state.Volume, heir state.Claim) {
	v.ClearUnreported()
	if !v.HasName(heir.Name) {
		v.AddAlias(heir.Name)
	}
	c.Volumes.Snapshots.Soon(v.Name) // A new cluster learns the name only from a snapshot.
	r := v.Edit()
	if heir.Mount.Kind == spec.AnonymousMount {
		r.Target = heir.Mount.Target
	}
	if len(v.Services) == 0 {
		r.Project = c.project()
	}
}

// RefuseFormerNames refuses a new one-off job that mounts a volume by a former name. A job that is based on a
// service may use the names in that service's current version, because a stored version can be older than the
// rename.
func RefuseFormerNames(p *proposal.Proposal, job *spec.OneOff, next *spec.Service) {
	var stored []string
	if s := p.Store.Service(job.Project, job.Service); s.Exists() {
		stored = s.Current.Volumes
	}
	for _, source := range next.Task.Volumes() {
		isStored := func(other string) bool { return other == source || spec.SlotOf(other, source) > 0 }
		if !slices.ContainsFunc(stored, isStored) {
			p.OwnName(spec.ForSlot(source, 1))
		}
	}
}
