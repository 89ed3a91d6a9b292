package claims

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/state"
)

// askAboutSnapshots asks about each name without data that the request begins to mount, if it has snapshots. It notes the other
// earlier data that such a name has.
func (c *Change) askAboutSnapshots() {
	deleted := map[string]*state.Deleted{}
	for _, d := range c.Store.Trash { // The order does not matter.
		if latest := deleted[d.Volume.Name]; !d.Purging && (latest == nil || d.Generation > latest.Generation) {
			deleted[d.Volume.Name] = d
		}
	}
	orphans := slices.Concat(c.Volumes.Snapshots.Owned(), c.Volumes.Snapshots.Sought())
	orphans = slices.DeleteFunc(orphans, func(name string) bool { return c.lookup(name).HasData() })
	// The snapshots of an unknown volume may show that it has one of these names as an alias.
	searching := slices.ContainsFunc(c.Volumes.Snapshots.Sought(), func(name string) bool { return !c.Store.HasVolume(name) })
	mounted := map[string]bool{} // the names without data
	for _, claims := range c.after {
		unnamed, returns := c.Returns[claims.Service]
		for _, row := range c.emptyRows(claims, orphans) {
			answered := c.asked[row.Name]
			if row.IsUnnamed() && slices.Contains(orphans, row.Name) {
				unnamed-- // It gets a question of its own.
			}
			row.Name = c.resolve(row.Name)
			mounted[row.Name] = true
			found := c.Volumes.Found(row.Name)
			switch d := deleted[row.Name]; {
			case answered || c.asked[row.Name] || c.Volumes.Transfers.Open(row.Name) != nil:
			case len(found) == 1:
				c.Note("%s gets the data that %s has in volume %s", c.title(row), found[0].At.Host, row.Name)
			case len(found) > 1:
				c.Warn("%s will wait: several agents have a volume %s; choose one with `mezzo volumes use AGENT %[2]s`", c.title(row), row.Name)
			case (searching || c.Volumes.Snapshots.Scans(row.Name)) && (c.Choice.Keep || !c.Choice.Leave):
				c.asked[row.Name] = true
				c.Refuse(errs.Unavailable, row.Service, "the masters still look for snapshots of %s; try again in a moment, "+
					"or pass --leave-data to start empty", row.Name)
			case len(c.Volumes.Snapshots.Snapshots(row.Name)) > 0 || isAwaited(c.lookup(row.Name)) && !c.lookup(row.Name).External:
				c.askToRestore(row, d, "although its earlier data has snapshots")
			case returns && c.lookup(row.Name) == nil:
				c.askToRestore(row, d, "which has been removed")
			case d != nil:
				c.Note("%s starts with a new volume %s; `mezzo volumes undelete %[2]s --replace` brings the deleted one back",
					c.title(row), row.Name)
			}
			c.asked[row.Name] = c.asked[row.Name] || len(found) > 0 || deleted[row.Name] != nil
		}
		c.askAboutUnnamed(claims, unnamed)
	}
	c.warnOfOrphans(orphans, mounted)
}

// askAboutUnnamed asks if a service returns with fewer unnamed volumes than it had; see state.Claim.IsUnnamed.
func (c *Change) askAboutUnnamed(claims *state.Claims, had int) {
	if had <= 0 {
		return
	}
	if missing := had - c.Store.CountUnnamed(claims); missing > 0 {
		c.Ask(api.DataQuestion{
			Kind: api.StartsEmpty, Service: claims.Service, Leave: "start empty",
			Text: fmt.Sprintf("%s would start EMPTY in %d of its volumes, which a user has removed. To keep the data, "+
				"first run `mezzo volumes undelete VOLUME`", claims.Service, missing),
		})
	}
}

// warnOfOrphans warns if a new project starts with empty volumes, and others that look like its own have only snapshots. Those
// may be from before the volume got its alias.
func (c *Change) warnOfOrphans(orphans []string, mounted map[string]bool) {
	if len(mounted) == 0 || len(c.claimsOf(c.project())) > 0 {
		return
	}
	for _, name := range orphans {
		if !mounted[name] && strings.HasPrefix(name, c.project()+"_") && c.Volumes.Snapshots.Has(name) {
			c.Warn("volume %s has snapshots, and the file lacks it; if it has been renamed, mount it with `name: %[1]s`, "+
				"or else the services start EMPTY", name)
			return
		}
	}
}

// emptyRows returns the rows without data that a service gains, or for which it still waits. orphans has the names that have
// snapshots and no data. They stand for the anonymous volumes and those of machines, which the file alone does not show.
func (c *Change) emptyRows(claims *state.Claims, orphans []string) []state.Claim {
	all := c.Store.Expand(claims)
	if len(orphans) > 0 {
		stem := spec.AnonymousStem(claims.Project, claims.Service)
		for _, name := range orphans {
			owner, number := spec.AnonymousOwner(name)
			if owner == stem && claims.KeepsAnonymous && (claims.Global || number <= claims.Replicas) {
				all = append(all, state.Claim{Claims: claims, Mount: spec.Mount{Kind: spec.AnonymousMount}, Replica: number, Name: name})
			}
			for _, m := range claims.Mounts {
				if number := spec.SlotOf(m.Source, name); claims.Global && number > 0 {
					all = append(all, state.Claim{Claims: claims, Mount: m, Replica: number, Name: name})
				}
			}
		}
	}
	s := c.Store.Service(claims.Project, claims.Service)
	return slices.DeleteFunc(all, func(row state.Claim) bool {
		v := c.lookup(row.Name)
		if v.HasData() || !s.Exists() || isAwaited(v) {
			return v.HasData()
		}
		had := func(m spec.Mount) bool { return m.Kind == spec.VolumeMount && m.Source == row.Mount.Source }
		hadMount := row.Mount.Kind == spec.AnonymousMount || slices.ContainsFunc(s.Current.Spec.Task.Mounts, had)
		hadReplica := claims.Global || row.Replica <= s.Replicas || v != nil && v.Users[s]
		return hadMount && hadReplica
	})
}

// askToRestore asks about a row that has had data, and has none. deleted is the latest deleted volume with that name, or nil. why ends
// the question's sentence.
func (c *Change) askToRestore(row state.Claim, deleted *state.Deleted, why string) {
	c.asked[row.Name] = true
	q := api.DataQuestion{Kind: api.StartsEmpty, Service: row.Service, Volume: row.Name, Leave: "start empty"}
	q.Text = fmt.Sprintf("%s would start EMPTY in volume %s, %s", c.title(row), row.Name, why)
	request := api.TransferRequest{Kind: api.Restore, Volume: row.Name}
	switch latest, usable := c.Volumes.Snapshots.Newest(row.Name); {
	case deleted != nil && c.Store.Cluster.Find(deleted.Volume.Place()) != nil:
		request.Kind = api.Undelete
		q.Keep = "bring back the volume that was deleted on " + deleted.Removed.UTC().Format(time.DateOnly)
	case len(c.Volumes.Snapshots.Snapshots(row.Name)) == 0 && !isAwaited(c.lookup(row.Name)):
	case row.Global:
		q.Text += fmt.Sprintf(". To keep the data, first run `mezzo volumes restore %s --agent AGENT`", row.Name)
	case usable:
		q.Keep = fmt.Sprintf("restore snapshot %.12s of %s", latest.ID, latest.Time.UTC().Format(time.DateTime))
	default:
		q.Text += fmt.Sprintf(". None of them can be read now; see `mezzo volumes snapshots %s`", row.Name)
	}
	switch answer := c.Ask(q); answer {
	case "":
	case q.Keep:
		c.Do(func() { // No task starts empty then, also if the transfer fails.
			r := c.Store.EnsureVolume(row.Name, c.project()).Edit()
			r.Exists, r.Foreign, r.Owned = true, true, false
		})
		c.later = append(c.later, func() { c.Mover.Bring(request, c.Author.Name) })
	case q.Leave:
		if v := c.lookup(row.Name); isAwaited(v) && !v.External {
			c.Do(func() { startEmpty(v) })
		}
	}
}
