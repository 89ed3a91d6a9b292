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
)

// loss describes a mount whose data a request may take away or replace.
type loss struct {
	// the row before the request
	was state.Claim
	// the volume of that row, which contains or awaits data
	data *state.Volume
	// heirs contains the rows that replace was after the request. It is empty if the mount point disappears. It
	// contains several rows if the request adds several services, any of which could be the old service under a
	// new name.
	heirs []state.Claim
}

// where describes the lost volume for a question, such as "volume shop_data on n1".
func (l loss) where() string {
	switch v := l.data; {
	case !v.HasData():
		return fmt.Sprintf("volume %s (which still waits for that data)", v.CurrentName())
	case v.IsUnreported():
		return fmt.Sprintf("volume %s on %s (which has not reported yet whether there is any)", v.CurrentName(), v.Host)
	default:
		return fmt.Sprintf("volume %s on %s", v.CurrentName(), v.Host)
	}
}

// compareMounts asks about each mount point that would lose its data or get other data. It first collects all
// losses, because keeping the data may be offered only if old volumes and new names match one to one.
func (c *Change) compareMounts() {
	var all []loss
	for _, before := range c.changedClaims() {
		all = append(all, c.lossesOf(before)...)
	}
	all = append(all, c.lossesOfOtherProjects()...)
	rivals := map[string]map[*state.Volume]bool{} // for each new name, the old volumes that it could stand for
	names := map[*state.Volume]map[string]bool{}  // for each old volume, the new names that could stand for it
	for _, l := range all {
		for _, heir := range l.heirs {
			if rivals[heir.Name] == nil {
				rivals[heir.Name] = map[*state.Volume]bool{}
			}
			rivals[heir.Name][l.data] = true
			if names[l.data] == nil {
				names[l.data] = map[string]bool{}
			}
			names[l.data][heir.Name] = true
		}
	}
	type question struct {
		data *state.Volume
		heir string
	}
	seen := map[question]bool{} // Services may share a volume; one question for each new name is enough.
	for _, l := range all {
		if len(l.heirs) > 0 && !seen[question{l.data, l.heirs[0].Name}] {
			seen[question{l.data, l.heirs[0].Name}] = true
			c.ask(l, len(l.heirs) == 1 && len(names[l.data]) == 1 && len(rivals[l.heirs[0].Name]) == 1)
		}
	}
	for _, l := range all {
		if len(names[l.data]) == 0 && !seen[question{data: l.data}] {
			seen[question{data: l.data}] = true
			c.ask(l, false)
		}
	}
	for _, next := range c.Next {
		c.askAboutOutside(next)
	}
	if c.File != nil {
		c.releaseReplaced()
	} else {
		c.askAboutUnwritten()
	}
}

// changedClaims returns the present claims that could lose data: the claims of services whose mounts change,
// and of services that are missing from the file. It includes the services that a rollback removes only if
// bringsBackData is true.
func (c *Change) changedClaims() (all []*state.Claims) {
	replaces := len(c.Removed) > 0 && c.bringsBackData()
	for _, before := range c.claimsOf(c.project()) {
		next := c.specs[before.Service]
		if !c.inFile(before.Service) || replaces && c.Removed[before.Service] || next != nil && !sameMounts(before, c.claimsAfter[next.Name]) {
			all = append(all, before)
		}
	}
	return all
}

// claimsOf returns the present claims of a project's services, including the services that have been removed
// but still claim data.
func (c *Change) claimsOf(project string) (all []*state.Claims) {
	if p := c.Store.Projects[project]; p != nil {
		for _, s := range p.Sorted() {
			all = append(append(all, s.Claims()), s.AdoptedClaims()...)
		}
	}
	for _, down := range c.Store.DownClaims(project) {
		if c.Store.Service(project, down.Service) == nil {
			all = append(all, down)
		}
	}
	return all
}

// lossesOf returns the rows of one service whose data would be replaced or left behind. before is an element of
// changedClaims. For a row that is no such loss, lossesOf itself asks or warns about the lesser changes: a new
// mount that covers part of the data, a new mount point, or a possible rename of the service.
func (c *Change) lossesOf(before *state.Claims) (all []loss) {
	s, next := c.Store.Service(before.Project, before.Service), c.specs[before.Service]
	for _, was := range c.Store.ExpandAll(before) {
		l := loss{was: was, data: c.Store.Lookup(was.Name)}
		if !l.data.HasOrAwaitsData() {
			continue
		}
		if next != nil {
			l.heirs = c.heirInSameService(was, next)
		}
		if len(l.heirs) == 0 && c.mounts[l.data] == "" {
			l.heirs = c.heirsInNewServices(was, next == nil)
		}
		unchanged := func(heir state.Claim) bool {
			return c.lookup(heir.Name) == l.data && heir.Mount.Subpath == was.Mount.Subpath
		}
		ours := was.HasOwn(l.data) && !l.data.External
		goesNow := next != nil || s.Exists() && !c.stays(s)
		switch {
		case slices.ContainsFunc(l.heirs, unchanged):
			c.askIfCovered(l)
		case len(l.heirs) > 0, goesNow && ours && c.mounts[l.data] == "":
			all = append(all, l)
		case was.Mount.ReadOnly:
		case c.askIfMoved(l, next):
		case next == nil && ours && c.mounts[l.data] == "":
			c.askIfRenamed(l)
		case next != nil && was.Mount.Kind == spec.VolumeMount && was.Replica <= 1:
			c.Warn("%s no longer gets volume %s in %s; if its program still writes there, it starts EMPTY", was.Service,
				c.nameAfter(l.data.Name), was.Mount.Target)
		}
	}
	return all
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

// heirInSameService returns the row, if any, that replaces the row was in the new spec of the same service. In
// order of preference, the heir is:
//  1. the row at the same mount point;
//  2. the service's only new volume mount, if it is empty and nothing in the file mounts the old data any more;
//  3. a new mount of another volume above or below the old mount point.
func (c *Change) heirInSameService(was state.Claim, next *spec.Service) []state.Claim {
	claims := c.claimsAfter[next.Name]
	if heirs := heirIn(claims, was, !c.dropsMount(was)); len(heirs) > 0 {
		return heirs
	}
	var added []state.Claim
	for _, m := range claims.Mounts {
		known := func(old spec.Mount) bool { return old.Target == m.Target || old.Source == m.Source }
		if heir, ok := heirAt(claims, m, was); ok && m.Kind == spec.VolumeMount && !slices.ContainsFunc(was.Mounts, known) {
			added = append(added, heir)
		}
	}
	data := c.Store.Lookup(was.Name)
	if len(added) == 1 && !c.lookup(added[0].Name).HasData() && c.mounts[data] == "" {
		return added
	}
	for _, heir := range added {
		if nested := isBelow(heir.Mount, was.Mount) || isBelow(was.Mount, heir.Mount); nested && c.lookup(heir.Name) != data {
			return []state.Claim{heir}
		}
	}
	return nil
}

// heirsInNewServices returns the empty volumes that new services mount at the mount point of the earlier row
// was. Any of these services could be the old service under a new name. gone is set if the old service gets no
// new spec; a new service may then use its image, with the same VOLUMEs. Named volumes take precedence over
// anonymous ones.
func (c *Change) heirsInNewServices(was state.Claim, gone bool) (all []state.Claim) {
	for _, claims := range c.after {
		if c.isNew(claims.Service) {
			all = append(all, heirIn(claims, was, gone)...)
		}
	}
	all = slices.DeleteFunc(all, func(heir state.Claim) bool { return c.lookup(heir.Name).HasData() })
	named := slices.DeleteFunc(slices.Clone(all), func(heir state.Claim) bool { return heir.Mount.Kind == spec.AnonymousMount })
	if len(named) > 0 {
		all = named
	}
	return slices.CompactFunc(all, func(a, b state.Claim) bool { return a.Name == b.Name })
}

// isNew reports whether a service is new to the project: it does not exist, and no removed service with that
// name still claims data.
func (c *Change) isNew(service string) bool {
	return c.Store.Service(c.project(), service) == nil && !c.Store.HasDownClaims(c.project(), service)
}

// lossesOfOtherProjects detects the rename of a whole project. If a new project is submitted from the same
// directory as an existing one, it returns the other project's volumes whose counterparts here would start
// empty. If the user named either project explicitly, and not through the file, two instances are intended, and
// lossesOfOtherProjects only warns.
func (c *Change) lossesOfOtherProjects() (all []loss) {
	if c.File == nil || c.File.Origin == nil || len(c.claimsOf(c.project())) > 0 {
		return nil
	}
	others := c.Store.ProjectsFrom(c.File.Origin)
	for _, project := range sorted.Keys(others) {
		var found []loss
		for _, before := range c.claimsOf(project) {
			next := c.specs[before.Service]
			if next == nil {
				continue
			}
			for _, was := range c.Store.ExpandAll(before) {
				l := loss{was, c.Store.Lookup(was.Name), heirIn(c.claimsAfter[next.Name], was, true)}
				if l.data.HasOrAwaitsData() && len(l.heirs) > 0 && !c.lookup(l.heirs[0].Name).HasData() {
					found = append(found, l)
				}
			}
		}
		if len(found) > 0 && (others[project] || c.File.Origin.Instance) {
			c.Warn("project %s comes from this directory too, and keeps its data; %s starts with empty volumes", project, c.project())
		} else {
			all = append(all, found...)
		}
	}
	return all
}

// ask asks the question about a loss, and adds the steps for the user's answer: a rename for --keep-data, or
// the release of the claim for --leave-data. certain is set if the loss has exactly one heir, and the old
// volume and the heir's name match nothing else.
func (c *Change) ask(l loss, certain bool) {
	where := l.where()
	q := api.DataQuestion{Kind: api.LeavesData, Service: l.was.Service, Volume: l.data.Name, Leave: "leave that data where it is"}
	q.Text = fmt.Sprintf("%s would no longer get its data in %s, which stays in %s",
		c.title(l.was), cmp.Or(l.was.Mount.Target, "a VOLUME"), where)
	var heir state.Claim
	if len(l.heirs) > 0 {
		heir = l.heirs[0]
		q.Service = heir.Service
		owner := "its data"
		if l.was.Title() != heir.Title() {
			owner = "the data of " + c.title(l.was)
		}
		target := cmp.Or(heir.Mount.Target, "its VOLUME")
		switch v := c.lookup(heir.Name); {
		case len(l.heirs) > 1:
			q.Kind, q.Leave = api.StartsEmpty, "start empty, and leave that data where it is"
			q.Text = fmt.Sprintf("several new services may start EMPTY in %s; %s stays in %s. To keep it, rename one service at a time",
				target, owner, where)
		case v == l.data:
			q.Kind, q.Leave = api.StartsEmpty, "mount the other directory"
			q.Text = fmt.Sprintf("%s would get another directory of %s in %s, which may be EMPTY", c.title(heir), where, target)
		case v.HasData() || len(c.Volumes.Found(heir.Name)) > 0:
			q.Text = fmt.Sprintf("%s would get the other data of volume %s in %s; %s stays in %s",
				c.title(heir), c.nameAfter(c.resolve(heir.Name)), target, owner, where)
		default:
			q.Kind, q.Leave = api.StartsEmpty, "start empty, and leave that data where it is"
			q.Text = fmt.Sprintf("%s would start EMPTY in %s; %s stays in %s", c.title(heir), target, owner, where)
			q.Keep, q.Text = c.offerAlias(l, certain, q.Text)
		}
	}
	for _, one := range l.heirs {
		c.asked[one.Name] = true
	}
	switch answer := c.Ask(q); answer {
	case "":
	case q.Keep:
		c.aliases[heir.Name] = l.data
		c.rename(l.data.Name, heir)
	case q.Leave:
		c.leave(l)
	}
}

// maxTargetBytes is the longest mount point of an anonymous volume that an agent is sure to report without
// truncating it.
const maxTargetBytes = 90

// offerAlias decides whether an empty heir may take over the lost data by a rename. If so, keep is the text of
// that offer, for DataQuestion.Keep. Otherwise keep is empty. The second result is text, the wording of the
// question, usually extended by the user's next step if there is no offer.
func (c *Change) offerAlias(l loss, certain bool, text string) (keep, _ string) {
	heir := l.heirs[0]
	switch {
	case !certain:
		return "", text + ". Several mounts could be meant; to keep the data, rename one thing at a time"
	case !l.data.HasData():
		return "", text + ". To keep the data, first complete its restore with the earlier file"
	case heir.Mount.Subpath != l.was.Mount.Subpath || isBelow(heir.Mount, l.was.Mount) || isBelow(l.was.Mount, heir.Mount):
		return "", text + ". The new volume is a directory above or below it; to keep the data, mount the same directories as before, " +
			"or copy it with `mezzo volumes export` and `import`"
	case c.mounts[l.data] != "" || c.Volumes.Transfers.Open(heir.Name) != nil:
		return "", text
	case c.keepsAnonymous(l.was) && heir.Service != l.was.Service:
		return "", text + ". " + l.was.Service + " still has that volume; to keep the data, copy it with `mezzo volumes export` and `import`"
	case len(l.data.Aliases) >= state.MaxAliases:
		return "", text + ". That volume can't have more names; to keep the data, give the new one `name: " + l.data.CurrentName() + "`"
	case heir.Mount.Target != l.was.Mount.Target && l.was.Mount.Target != "":
		return fmt.Sprintf("keep the data under the name %s, in %s instead of %s", heir.Name, heir.Mount.Target, l.was.Mount.Target), text
	case heir.Mount.Kind != spec.AnonymousMount:
		return "keep the data under the name " + heir.Name, text
	case !strings.HasPrefix(heir.Mount.Target, "/") || len(heir.Mount.Target) > maxTargetBytes:
		return "", text + ". To keep the data, mount that volume by its name"
	}
	return "give the data to " + c.title(heir), text
}

// keepsAnonymous reports whether a row is an anonymous volume that still belongs to its replica after the
// request, even if the replica no longer mounts it.
func (c *Change) keepsAnonymous(row state.Claim) bool {
	after := c.claimsAfter[row.Service]
	return row.Mount.Kind == spec.AnonymousMount && row.Project == c.project() && after != nil && after.KeepsAnonymous
}

// title returns the name of a row's service or replica for a question: "db", "db.2" for one of several
// replicas, or "shop/db" for a service of another project.
func (c *Change) title(row state.Claim) string {
	name := row.Service
	if row.Project != c.project() {
		name = row.Title()
	}
	if row.Replica > 1 || row.Replica == 1 && row.Replicas != 1 {
		return fmt.Sprintf("%s.%d", name, row.Replica)
	}
	return name
}

// leave adds the step that gives up the claim on the lost data, so that later requests don't ask again. It
// deletes no data, and leaves the claims of other projects alone. A volume that belongs to a machine continues
// to do so, because a rollback or another service may still need it there.
func (c *Change) leave(l loss) {
	dropped := c.dropsMount(l.was)
	c.Do(func() {
		if l.was.Project != c.project() {
			return
		}
		s := c.Store.Service(l.was.Project, l.was.Service)
		keepsRunning := s.Exists() && c.stays(s)
		if dropped {
			l.data.Edit().NeedsNoImage = true
		}
		if s != nil && c.specs[s.Name] == nil && !keepsRunning {
			s.Edit().Unclaimed = true
		}
		c.Store.ReleaseClaims(l.was.Project, l.was.Service)
	})
}

// releaseReplaced releases the claims of each service that is missing from the file, and is removed or about to
// be, provided that the file's services mount all of its data. No data is left behind then, so no question is
// needed.
func (c *Change) releaseReplaced() {
	for _, before := range c.claimsOf(c.project()) {
		s := c.Store.Service(before.Project, before.Service)
		noClaims := s != nil && (s.Unclaimed || len(c.Store.Expand(before)) == 0)
		if c.inFile(before.Service) || s.Exists() && c.stays(s) || noClaims {
			continue
		}
		c.later = append(c.later, func() {
			unused := func(row state.Claim) bool {
				v := c.Store.Lookup(row.Name)
				return v.HasOrAwaitsData() && c.mounts[v] == ""
			}
			if slices.ContainsFunc(c.Store.Expand(before), unused) || c.leavesHostPath(before) {
				return
			}
			if s != nil {
				s.Edit().Unclaimed = true
			}
			c.Store.ReleaseClaims(before.Project, before.Service)
		})
	}
}
