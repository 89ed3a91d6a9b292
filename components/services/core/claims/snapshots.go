package claims

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/state"
	"mezzo/internal/sorted"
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
	sources := c.anonymousAliases(orphans)
	names := slices.Concat(orphans, sorted.Keys(sources))
	// The snapshots of an unknown volume may show that it has one of these names as an alias.
	searching := slices.ContainsFunc(c.Volumes.Snapshots.Sought(), func(name string) bool { return !c.Store.HasVolume(name) })
	mounted := map[string]bool{} // the names without data
	var empty []state.Claim      // the rows that have no earlier data
	for _, claims := range c.after {
		unnamed, returns := c.Returns[claims.Service]
		for _, row := range c.emptyRows(claims, names) {
			answered := c.asked[row.Name]
			if row.IsUnnamed() && slices.Contains(orphans, row.Name) {
				unnamed-- // It gets a question of its own.
			}
			row.Name = c.resolve(row.Name)
			source := cmp.Or(sources[row.Name], row.Name)
			mounted[source] = true
			shown := c.nameAfter(row.Name)
			found := c.Volumes.Found(row.Name)
			doubt := cmp.Or(c.Volumes.Snapshots.WhyUnlisted(row.Name), c.Volumes.Snapshots.Unsurveyed)
			if c.Store.Paused() {
				doubt = "the restored masters look for them only after `mezzo backup resume`"
			}
			switch d := deleted[row.Name]; {
			case answered || c.asked[row.Name] || c.Volumes.Transfers.Open(row.Name) != nil:
			case len(found) == 1:
				c.Note("%s gets the data that %s has in volume %s", c.title(row), found[0].At.Host, shown)
			case len(found) > 1:
				c.Warn("%s will wait: several agents have a volume %s; choose one with `mezzo volumes use AGENT %[2]s`", c.title(row), shown)
			case (searching || c.Volumes.Snapshots.Scans(row.Name)) && (c.Choice.Keep || !c.Choice.Leave):
				c.asked[row.Name], c.sought = true, shown
				c.Refuse(errs.Unavailable, row.Service, "%s", whySought(shown))
			case c.Volumes.Snapshots.Has(source) || isAwaited(c.lookup(row.Name)) && !c.lookup(row.Name).External:
				c.askToRestore(row, source, d, "although its earlier data has snapshots")
			case returns && c.lookup(row.Name) == nil:
				c.askToRestore(row, source, d, "which has been removed")
			case doubt != "":
				c.asked[row.Name] = true
				c.askToStartEmpty(row.Service, row.Name, fmt.Sprintf("%s would start EMPTY in volume %s, which may have snapshots (%s)",
					c.title(row), shown, doubt))
			case d != nil:
				c.Note("%s starts with a new volume %s; `mezzo volumes undelete %[2]s --replace` brings the deleted one back",
					c.title(row), shown)
			default:
				empty = append(empty, row)
			}
			c.asked[row.Name] = c.asked[row.Name] || len(found) > 0 || deleted[row.Name] != nil
		}
		c.askAboutUnnamed(claims, unnamed)
	}
	c.askAboutOrphans(slices.DeleteFunc(orphans, func(name string) bool { return mounted[name] }), empty)
}

// whySought returns the refusal of a request that would create a volume while the masters look for its snapshots.
func whySought(volume string) string {
	return fmt.Sprintf("the masters still look for snapshots of %s; try again in a moment, or pass %s to start empty",
		volume, api.LeaveDataFlag)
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

// anonymousAliases returns those of some volumes that a renamed service has kept as anonymous ones, by that alias. An agent creates an
// anonymous volume under the name of its replica, so the snapshot is restored under the alias.
func (c *Change) anonymousAliases(orphans []string) map[string]string {
	sources := map[string]string{}
	for _, name := range orphans {
		for _, s := range c.Volumes.Snapshots.Snapshots(name) {
			if _, replica := spec.AnonymousOwner(s.Alias); replica > 0 && !s.Former && !c.Volumes.Snapshots.Has(s.Alias) {
				sources[s.Alias] = name
			}
		}
	}
	return sources
}

// askAboutOrphans asks if a new project starts with empty volumes, and others that look like its own have only snapshots from another
// cluster. That cluster may have been lost between a rename and the next snapshot. It only warns of a volume that a user has removed.
func (c *Change) askAboutOrphans(orphans []string, empty []state.Claim) {
	if len(orphans) == 0 || len(c.claimsOf(c.project())) > 0 {
		return
	}
	removed := ""
	keeper := slices.IndexFunc(c.after, func(claims *state.Claims) bool { return claims.KeepsAnonymous })
	for _, name := range orphans {
		service := ""
		if _, replica := spec.AnonymousOwner(name); len(empty) > 0 {
			service = empty[0].Service
		} else if replica > 0 && keeper >= 0 { // The file does not show the VOLUMEs of its images.
			service = c.after[keeper].Service
		}
		switch {
		case service == "" || !strings.HasPrefix(name, c.project()+"_") || !c.Volumes.Snapshots.Has(name):
		case c.Volumes.Snapshots.OnlyFound(name):
			c.askToStartEmpty(service, name, fmt.Sprintf("%s may start EMPTY: volume %s has snapshots, and the file lacks it. "+
				"If it has been renamed, mount it with `name: %[2]s`", service, c.nameAfter(name)))
			return
		case len(empty) > 0:
			removed = cmp.Or(removed, c.nameAfter(name))
		}
	}
	if removed != "" {
		c.Warn("volume %s has snapshots, and the file lacks it; if it has been renamed, mount it with `name: %[1]s`, "+
			"or else the services start EMPTY", removed)
	}
}

// askToStartEmpty adds a question that has no way to keep the data.
func (c *Change) askToStartEmpty(service, volume, text string) {
	c.Ask(api.DataQuestion{Kind: api.StartsEmpty, Service: service, Volume: volume, Text: text, Leave: "start empty"})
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

// askToRestore asks about a row that has had data, and has none. source is the name that its snapshots have. deleted is the latest
// deleted volume with the row's name, or nil. why ends the question's sentence.
func (c *Change) askToRestore(row state.Claim, source string, deleted *state.Deleted, why string) {
	c.asked[row.Name] = true
	q := api.DataQuestion{Kind: api.StartsEmpty, Service: row.Service, Volume: row.Name, Leave: "start empty"}
	shown, shownSource := c.nameAfter(row.Name), c.nameAfter(source)
	q.Text = fmt.Sprintf("%s would start EMPTY in volume %s, %s", c.title(row), shown, why)
	request := api.TransferRequest{Kind: api.Restore, Volume: source}
	mark := state.UnknownMark
	var keeper *state.Node // the registered agent that has the deleted volume; its machine may have failed since
	if deleted != nil {
		keeper = c.Store.Cluster.Find(deleted.Volume.Place())
	}
	switch latest, usable := c.Volumes.Snapshots.Newest(source); {
	case keeper != nil && keeper.Verdict == state.Present:
		request.Kind, request.Volume, mark = api.Undelete, row.Name, deleted.Mark
		q.Keep = "bring back the volume that was deleted on " + deleted.Removed.UTC().Format(time.DateOnly)
	case !c.Volumes.Snapshots.Has(source) && !isAwaited(c.lookup(row.Name)):
	case row.Global && source != row.Name:
		q.Text += fmt.Sprintf(". To keep the data, first run `mezzo volumes restore %s --as %s --agent AGENT`", shownSource, shown)
	case row.Global:
		q.Text += fmt.Sprintf(". To keep the data, first run `mezzo volumes restore %s --agent AGENT`", shown)
	case usable:
		mark = state.Mark(c.Volumes.Snapshots.MarkOf(source, latest.ID))
		q.Volume = source // The user must be allowed to read it.
		q.Keep = fmt.Sprintf("restore snapshot %.12s of %s", latest.ID, latest.Time.UTC().Format(time.DateTime))
	default:
		q.Text += fmt.Sprintf(". None of them can be read now; see `mezzo volumes snapshots %s`", shownSource)
	}
	if deleted != nil && request.Kind != api.Undelete {
		q.Text += fmt.Sprintf(". The volume that was deleted on %s is on %s, which is away",
			deleted.Removed.UTC().Format(time.DateOnly), deleted.Volume.Host)
	}
	if deleted != nil && deleted.Earlier() != "" {
		c.Note("several volumes were deleted as %s; to get one before the latest, first run `mezzo volumes undelete COPY`: %s",
			shown, deleted.Earlier())
	}
	answer := c.Ask(q)
	if answer != "" && answer == q.Keep && keeper != nil && keeper.Verdict == state.Suspect { // It has later data than any snapshot.
		c.Refuse(errs.Unavailable, row.Service, "%s has the deleted volume %s, and has just stopped answering; "+
			"try again in a moment, or take the snapshot with `mezzo volumes restore %[2]s`", keeper.Host, shown)
	}
	if answer != q.Leave && c.Store.Cluster.AwaitsAgents(c.Store.Now) { // One of them may have later data, or be needed for the transfer.
		c.Refuse(errs.Unavailable, row.Service, "%s", state.AwaitedText)
	}
	switch answer {
	case "":
	case q.Keep:
		restored := c.Store.RestoredNow(mark, "")
		c.incoming[row.Name] = restored
		c.Do(func() { // No task starts empty then, also if the transfer fails.
			v := c.Store.EnsureVolume(row.Name, c.project())
			v.SetRestored(restored)
			v.Edit().Exists = true
		})
		c.later = append(c.later, func() { c.Mover.Bring(request, c.Author.Name) })
	case q.Leave:
		if v := c.lookup(row.Name); isAwaited(v) && !v.External {
			c.Do(func() { startEmpty(v) })
		}
	}
}
