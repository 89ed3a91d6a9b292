package volume

import (
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// ProposeRemove forgets a volume that nothing needs, and puts its data into the trash.
func (m *Manager) ProposeRemove(p *proposal.Proposal, cmd api.Command) {
	own, ok := p.OwnName(cmd.Volume)
	if !ok {
		return
	}
	v := m.store.Volumes[own]
	if v == nil {
		p.Refuse(errs.NotFound, "", "there is no volume %.130q in this team; `mezzo volumes` lists them, and --team names another", cmd.Volume)
		return
	}
	if v.Project != cmd.Project && !v.Unclaimed {
		if v.Project == "" {
			p.Refuse(errs.NotFound, "", "volume %s belongs to no project; name none, or use `mezzo volumes rm %[1]s`", cmd.Volume)
		} else {
			p.Refuse(errs.NotFound, "", "volume %s belongs to project %s; name that project", cmd.Volume, v.Project)
		}
		return
	}
	if m.isTransferred(p, v.Name) {
		return
	}
	for _, old := range v.OldCopies {
		p.Warn("%s keeps an old copy of %s; `mezzo volumes rm %[1]s %[3]s` deletes it", old.Host, cmd.Volume, m.store.CurrentName(old.Name))
	}
	users := usedBy(v)
	m.store.EachService(func(s *state.Service) { // A rollback or a restart may need the volume at any moment.
		needs := func(earlier *state.Version) bool {
			return (earlier.Number == s.StableNumber || earlier.MayRestart()) && slices.Contains(s.VolumesWith(earlier), v.Name)
		}
		if !s.Removed && !v.Users[s] && slices.ContainsFunc(s.Versions, needs) {
			users = append(users, s.Name)
		}
	})
	lost, stopping := v.LostTasks()
	lost = append(lost, MissingWriters(m.store, v)...)
	away := len(lost) > 0 || v.Agent != "" && m.store.Cluster.Home(v) == nil
	// A replica does not need its anonymous volume. So a user may delete one that no task mounts, as after the loss of its agent.
	mounting := state.SortedServices(v.Users)
	if stopping == nil && len(users) == 1 {
		s := m.store.Service(v.Project, users[0])
		if s != nil && s.HasAnonymous(v) && !s.Current.Mounts(s.Current.Volumes, v) {
			users = nil
		}
	}
	// One member of a database may start over without the others having to stop.
	perReplica := len(mounting) > 0 && len(mounting) == len(users) &&
		!slices.ContainsFunc(mounting, func(s *state.Service) bool { return s.Current.NumberIn(v) == 0 })
	switch {
	case len(mounting) > 0 && mounting[0].OneOff != nil:
		p.Refuse(errs.Conflict, "", "volume %s is in use by task %s; wait for it, or run `mezzo kill %[2]s`", cmd.Volume, mounting[0].Name)
	case perReplica && stopping != nil:
		p.Refuse(errs.Conflict, "", "volume %s is used by a task of %s; scale it down, or drain %s first",
			cmd.Volume, stopping.Service().Name, v.Host)
	case perReplica && !cmd.Force:
		p.Refuse(errs.Conflict, "", "volume %s is used by %s; with --force, that replica loses its data and starts with an empty volume",
			cmd.Volume, strings.Join(users, ", "))
	case len(users) > 0 && !perReplica:
		p.Refuse(errs.Conflict, "", "volume %s is used by %s; run `mezzo down PROJECT/SERVICE` first", cmd.Volume, strings.Join(users, ", "))
	case stopping != nil:
		p.Refuse(errs.Conflict, "", "a task that uses volume %s is still stopping; try again soon", cmd.Volume)
	case away && m.store.Cluster.AwaitsAgents(m.store.Now):
		p.Refuse(errs.Unavailable, "", "%s", state.AwaitedText)
	case !cmd.Force && away:
		p.Refuse(errs.Conflict, "", "volume %s is on %s, which is away; `mezzo volumes rm %[1]s --force` forgets it", cmd.Volume, v.Host)
	default:
		p.Do(func() {
			for _, t := range lost {
				m.giveUp(t)
			}
			m.discard(v)
		})
	}
}

// giveUp ends a lost task whose volume a user has given up. A one-off job then has an unknown result, and gets no retry.
func (m *Manager) giveUp(t *state.Task) {
	if t.Service().OneOff != nil {
		t.Abandon()
	} else {
		m.writeOff(t)
	}
}

// ProposePin sets whether a volume stays on its agent in a drain.
func (m *Manager) ProposePin(p *proposal.Proposal, name string, pinned bool) {
	own, ok := p.OwnName(name)
	if !ok {
		return
	}
	v := m.store.Volumes[own]
	if v == nil || v.IsHostPaths() {
		p.Refuse(errs.NotFound, "", "there is no volume %.130q in this team; `mezzo volumes` lists them, and --team names another", name)
		return
	}
	p.Do(func() {
		v.Edit().Pinned = pinned
		if t := m.Transfers.Open(v.Name); pinned && t != nil && t.AutomaticMove() {
			_ = m.Transfers.Cancel(m.store.Now, t, "volume "+name+" is pinned") // A move can always be cancelled.
		}
		m.store.VolumeMayLeave.Notify()
	})
}

// Use performs the command api.UseVolume, or only checks it if that is a dry run. at is its agent.
//
// Errors: *proposal.Refusal.
func (m *Manager) Use(now time.Time, cmd api.Command, at volumes.Place) (api.Plan, error) {
	m.store.SetNow(now)
	p := proposal.New(m.store, cmd.Project)
	var lost []*state.Task
	given := cmd.Volume
	own, ok := p.OwnName(given)
	if !ok {
		return p.Result()
	}
	_, hasCopy := m.store.Inventory.Live(given, at)
	_, hasOwnCopy := m.store.Inventory.Live(own, at)
	switch exists := m.store.Volumes[own] != nil; {
	case exists && own != given && hasCopy:
		p.Refuse(errs.Conflict, "", "the copy on %s is not one of the renamed volume %s; export it, and import it again", at.Host, given)
	case exists, hasOwnCopy && !hasCopy: // Otherwise the data begins a new volume, which has no former names.
		cmd.Volume = own
	}
	if v := m.store.Volumes[cmd.Volume]; !m.isTransferred(p, cmd.Volume) && v != nil {
		var running *state.Task
		lost, running = v.LostTasks()
		switch {
		case running != nil && running.Service().OneOff != nil:
			p.Refuse(errs.Conflict, "", "task %s uses volume %s; wait for it, or run `mezzo kill %[1]s`", running.ID, given)
		case running != nil:
			s := running.Service()
			p.Refuse(errs.Conflict, "", "task %s uses volume %s; stop it first with `mezzo down %s/%s`", running.ID, given, s.Project, s.Name)
		case len(lost) > 0 && !cmd.Force:
			p.Refuse(errs.Conflict, "", "a task on %s, which is away, may still write to volume %s; add --force to give up that copy",
				lost[0].Host, given)
		case v.Agent != "" && !v.Place().Is(at):
			p.Warn("the copy of %s on %s is no longer used; `mezzo volumes rm` deletes it", given, v.Host)
		}
	}
	if !m.store.HasVolume(cmd.Volume) {
		p.CheckNewVolumes(1)
	}
	if cmd.DryRun {
		return p.Result()
	}
	p.Do(func() {
		for _, t := range lost {
			m.giveUp(t)
		}
		m.Transfers.Spare(cmd.Volume, at)
		m.store.DropUnusedAliases(func(alias, _ string) bool { return alias == cmd.Volume })
		found, _ := m.store.Inventory.Live(cmd.Volume, at) // Without one, the next report brings the identity.
		v := m.store.Volumes[cmd.Volume]
		sameData := v != nil && v.HasData() && (v.Data.ID == found.Data.ID || v.Data.ID == "")
		sameCopy := sameData && v.Place().Is(at) && v.Data.Generation == found.Data.Generation && v.Mixed == ""
		v = Bind(m.store, cmd.Volume, at, found.Data)
		if !sameCopy {
			v.SetRestored(m.store.RestoredNow(state.UnknownMark, ""))
		}
		r := v.Edit()
		r.Mixed = ""
		r.LastGeneration = max(r.LastGeneration, m.HighestGeneration(cmd.Volume)) // No other copy counts as a later one.
		if !sameData {
			r.Ownership = state.Foreign
		}
		m.Snapshots.Soon(cmd.Volume) // Its snapshots have other data.
	})
	return p.Apply()
}

// HighestGeneration returns that of the reported copies of a volume.
func (m *Manager) HighestGeneration(name string) (highest int64) {
	for _, c := range m.store.Inventory.Of(name) {
		_, aside, _ := volumes.ParseAside(c.Name)
		highest = max(highest, c.Data.Generation, aside)
	}
	return highest
}

// isTransferred refuses a command for a volume that has an open transfer.
func (m *Manager) isTransferred(p *proposal.Proposal, volume string) bool {
	t := m.Transfers.Open(volume)
	if t != nil {
		p.Refuse(errs.Conflict, "", "%s is in progress; wait for it, or run `mezzo volumes cancel %s`", t.Title(),
			m.store.CurrentName(volume))
	}
	return t != nil
}
