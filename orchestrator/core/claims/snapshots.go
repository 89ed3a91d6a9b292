package claims

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// askAboutSnapshots keeps a service from silently starting empty when earlier data can be brought back. For
// each volume without data that the request begins to mount, the first matching case applies:
//   - Agents already store a volume with that name: the plan says so, and warns if there are several.
//   - An agent that is away stores an unclaimed copy: the user must agree to start empty.
//   - The masters are still searching for snapshots: the request is refused for now, unless the user chooses to
//     start empty.
//   - Snapshots exist, a restore is pending, or a rollback needs a removed volume: askToRestore asks.
//   - A snapshot store can't be read: the user must agree to start empty.
//   - Only a deleted volume exists: the plan mentions `mezzo volumes undelete`.
//
// An orphan is a volume name without data that has snapshots, or whose snapshots are being searched for. The default snapshots
// of a deleted volume don't count, so a project can reset its data without a question.
func (c *Change) askAboutSnapshots() {
	deleted := func(own string) (latest *state.Deleted) {
		for _, d := range c.Store.DeletedOf(own) {
			if !d.Purging {
				latest = d
			}
		}
		return latest
	}
	orphans := slices.Concat(c.Volumes.Snapshots.Lasting(), c.Volumes.Snapshots.Sought())
	orphans = slices.DeleteFunc(orphans, func(name string) bool { return c.lookup(name).HasData() })
	sources := c.anonymousAliases(orphans)
	names := slices.Concat(orphans, sorted.Keys(sources), c.Volumes.UnclaimedNames())
	// The snapshots of an unknown volume may show that it has one of these names as an alias.
	searching := slices.ContainsFunc(c.Volumes.Snapshots.Sought(), func(name string) bool { return !c.Store.HasVolume(name) })
	mounted := map[string]bool{} // the names without data that the request mounts
	var empty []state.Claim      // the rows for which no earlier data is known
	for _, claims := range c.after {
		earlier, returns := c.Returns[claims.Service]
		unnamed := earlier.Unnamed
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
				doubt = "the restored masters look for them only after an admin has run `mezzo admin backup resume`"
			}
			switch d := deleted(row.Name); {
			case answered || c.asked[row.Name] || c.Volumes.Transfers.Open(row.Name) != nil:
			case len(found) == 1:
				c.Note("%s gets the data that %s has in volume %s", c.title(row), found[0].At.Host, shown)
			case len(found) > 1:
				c.Warn("%s will wait: several agents have a volume %s; choose one, as in `mezzo volumes use %[3]s %[2]s`",
					c.title(row), shown, found[0].At.Host)
			case c.Volumes.UnseenCopy(row.Name) != "":
				c.asked[row.Name] = true
				c.askToStartEmpty(row.Service, row.Name, describeUnseen(c.title(row), shown, c.Volumes.UnseenCopy(row.Name)))
			case (searching || c.Volumes.Snapshots.Scans(row.Name)) && (c.Choice.Keep || !c.Choice.Leave):
				c.asked[row.Name], c.sought = true, shown
				c.Refuse(errs.Unavailable, row.Service, "%s", whySought(shown))
			case c.Volumes.Snapshots.HasLasting(source) || isAwaited(c.lookup(row.Name)) && !c.lookup(row.Name).External:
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
			c.asked[row.Name] = c.asked[row.Name] || len(found) > 0 || deleted(row.Name) != nil
		}
		c.askAboutUnnamed(claims, unnamed)
	}
	c.askAboutOrphans(slices.DeleteFunc(orphans, func(name string) bool { return mounted[name] }), empty)
	c.noteAbsentAgent(empty)
}

// describeUnseen returns the question about an unclaimed copy on a host from which this leader has not heard.
func describeUnseen(who, volume, host string) string {
	return fmt.Sprintf("%s would start EMPTY in volume %s, although %s, which is away, stores a copy. "+
		"To keep the data, repeat the command when %[3]s is back", who, volume, host)
}

// noteAbsentAgent tells the user if volumes start empty while an agent can't be asked for copies. It is no question,
// because nothing suggests that the agent has one, and a dead machine must not stop all new deployments.
func (c *Change) noteAbsentAgent(empty []state.Claim) {
	if len(empty) == 0 {
		return
	}
	nodes, connected := c.Store.Cluster.Sorted(), map[string]bool{}
	for _, n := range nodes { // A machine's former agent ID may still be listed.
		connected[n.Host] = connected[n.Host] || n.Registered()
	}
	if i := slices.IndexFunc(nodes, func(n *state.Node) bool { return n.State == state.Away && !connected[n.Host] }); i >= 0 {
		c.Note("volume %s counts as new, but %s is away, and can't be checked for a copy", c.nameAfter(empty[0].Name), nodes[i].Host)
	}
}

// askAboutNewVolumes asks before a job that is based on no service creates a volume whose earlier data is known to exist.
// Once the job has created the volume, no plan would ask about that data.
func (pl Planner) askAboutNewVolumes(p *proposal.Proposal, next *spec.Service) {
	for _, name := range state.ForSlot(next.Task.Volumes(), 1) {
		own := p.Store.Resolve(name)
		if p.Store.HasVolume(own) || len(pl.Volumes.Found(own)) > 0 || pl.Volumes.Transfers.Open(own) != nil {
			continue
		}
		q := api.DataQuestion{Kind: api.StartsEmpty, Volume: name, Leave: "start empty"}
		switch host := pl.Volumes.UnseenCopy(own); {
		case host != "":
			q.Text = describeUnseen("the job", name, host)
			p.Ask(q)
		case pl.Volumes.Snapshots.HasLasting(own):
			q.Text = fmt.Sprintf("the job would start EMPTY in volume %s, although its earlier data has snapshots. "+
				"To keep the data, first run `mezzo volumes restore %[1]s`", name)
			p.Ask(q)
		case pl.Volumes.Snapshots.Scans(own):
			p.Refuse(errs.Conflict, "", "%s", whySought(name))
		}
	}
}

// whySought returns the message that refuses a request which would create a volume while the masters are still
// searching for its snapshots.
func whySought(volume string) string {
	return fmt.Sprintf("the masters still look for snapshots of %s; try again in a moment, or pass %s to start empty",
		volume, api.LeaveDataFlag)
}

// askAboutUnnamed asks if a rollback would give a service fewer unnamed volumes with data than it had in that
// version, because a user has removed some. had is the earlier count, without the volumes that get a question
// of their own. See state.Claim.IsUnnamed.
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

// anonymousAliases finds the orphans that a renamed service took over as anonymous volumes. It returns a map
// from the anonymous name, which is an alias in the snapshots, to the orphan's name. An agent always creates an
// anonymous volume under the name that is derived from its replica, so the snapshot must be restored under the
// alias.
func (c *Change) anonymousAliases(orphans []string) map[string]string {
	sources := map[string]string{}
	for _, name := range orphans {
		for _, s := range c.Volumes.Snapshots.Snapshots(name) {
			if _, replica := spec.AnonymousOwner(s.Alias); replica > 0 && !s.Former && !c.Volumes.Snapshots.HasLasting(s.Alias) {
				sources[s.Alias] = name
			}
		}
	}
	return sources
}

// askAboutOrphans catches a rename that the snapshots don't record, because a cluster was lost between the
// rename and the next snapshot. It asks if a new project would start with empty volumes, while another name
// with the project's prefix has snapshots that only another cluster can have taken. If this cluster once had
// that volume, a user has removed it, and askAboutOrphans only warns.
func (c *Change) askAboutOrphans(orphans []string, empty []state.Claim) {
	if len(orphans) == 0 || c.Store.Projects[c.project()] != nil || c.Store.ClaimsData(c.project()) {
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
		case service == "" || !strings.HasPrefix(name, c.project()+"_") || !c.Volumes.Snapshots.HasLasting(name):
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

// askToStartEmpty adds a question whose only answer is --leave-data.
func (c *Change) askToStartEmpty(service, volume, text string) {
	c.Ask(api.DataQuestion{Kind: api.StartsEmpty, Service: service, Volume: volume, Text: text, Leave: "start empty"})
}

// emptyRows returns the rows without data that a service gains through the request, or whose data it still
// awaits. The spec alone does not show anonymous volumes and the volumes of a global service's machines, so
// emptyRows looks for them among orphans, the names that have snapshots but no data.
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

// askToRestore asks what to do about a volume that once had data and is now empty. For --keep-data it prefers
// to undelete the deleted volume, which is newer than any snapshot, if that volume's agent answers. Otherwise
// it offers the latest usable snapshot (snapshots.Controller.Newest). For a global service it only names the
// command that restores a snapshot, because the user must choose the machine.
//
// source is the volume name under which the snapshots are stored. deleted is the most recently deleted volume
// with the row's name, or nil. why completes the sentence of the question.
func (c *Change) askToRestore(row state.Claim, source string, deleted *state.Deleted, why string) {
	c.asked[row.Name] = true
	q := api.DataQuestion{Kind: api.StartsEmpty, Service: row.Service, Volume: row.Name, Leave: "start empty"}
	shown, shownSource := c.nameAfter(row.Name), c.nameAfter(source)
	q.Text = fmt.Sprintf("%s would start EMPTY in volume %s, %s", c.title(row), shown, why)
	request := api.TransferRequest{Kind: api.Restore, Volume: source}
	mark := state.UnknownMark
	var keeper *state.Node // the registered agent that stores the deleted volume; it may have stopped answering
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
		q.Volume = source // The user needs permission to read the source.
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
	if answer != "" && answer == q.Keep && keeper != nil && keeper.Verdict == state.Suspect { // Its copy is newer than any snapshot.
		c.Refuse(errs.Unavailable, row.Service, "%s has the deleted volume %s, and has just stopped answering; "+
			"try again in a moment, or take the snapshot with `mezzo volumes restore %[2]s`", keeper.Host, shown)
	}
	if answer != q.Leave && c.Store.Cluster.AwaitsAgents(c.Store.Now) { // A reconnecting agent may store newer data, or be needed.
		c.Refuse(errs.Unavailable, row.Service, "%s", state.AwaitedText)
	}
	switch answer {
	case "":
	case q.Keep:
		restored := c.Store.RestoredNow(mark, "")
		c.incoming[row.Name] = restored
		c.Do(func() { // Marking the volume as awaited keeps tasks from starting empty, even if the transfer fails.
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
