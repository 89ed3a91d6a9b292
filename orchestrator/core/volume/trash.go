package volume

import (
	"fmt"
	"slices"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// A removed volume goes to the trash. Its agent sets the data aside, now or when it is back, and deletes it after state.TrashTime:
//
//	volume ── RemoveVolume ──▶ deleted ── its time is over, or PurgeVolume ──▶ purging ── the agent has deleted it ──▶ (gone)
//	   ▲──────── Undelete ────────┘

// discard forgets a volume, and puts its data into the trash if it may have some.
func (m *Manager) discard(v *state.Volume) {
	message := "volume " + v.CurrentName() + " is removed"
	if v.Agent != "" && (v.Touched || v.Data.ID != "") && !v.IsHostPaths() {
		last := max(v.LastGeneration, v.Data.Generation, m.HighestGeneration(v.Name))
		generation := m.Transfers.Delete(m.store.Now, v.Name, v.Place(), v.Data.ID, last)
		for _, c := range m.Found(v.Name) { // Restored masters may lack the transfer that should have set an earlier copy aside.
			if v.Data.ID != "" && c.Data.ID == v.Data.ID && c.Data.Generation < v.Data.Generation && !v.Place().Is(c.At) {
				m.Transfers.Delete(m.store.Now, v.Name, c.At, c.Data.ID, last)
			}
		}
		m.Snapshots.Deleted(v.Name, v.Data.ID, generation, m.store.Now.Add(state.TrashTime))
		if !m.store.Cluster.Removed(v.Place()) {
			d := m.store.AddDeleted(v, generation)
			message += fmt.Sprintf("; `mezzo volumes undelete %s` brings it back until %s",
				v.CurrentName(), d.Expires.UTC().Format(time.DateOnly))
		}
	}
	m.store.ForgetVolume(v)
	m.store.DropOrigins(v.Project)
	m.store.Report(m.store.AboutVolumes(api.Event{Kind: api.VolumeEvent, Scope: api.Scope{Project: v.Project}, Message: message}, v.Name))
}

// ProposePurge frees the room of the deleted copy with a name, or of all deleted volumes that had that name.
func (m *Manager) ProposePurge(p *proposal.Proposal, name string) {
	own, ok := p.OwnName(name)
	if !ok {
		return
	}
	all := m.store.DeletedAs(own)
	if d := m.store.Trash[own]; d != nil {
		all = append(all, d)
	}
	if len(all) == 0 {
		p.Refuse(errs.NotFound, "", "there is no deleted volume %.150q in this team; `mezzo volumes` lists them", name)
	}
	for _, d := range all {
		if m.isTransferred(p, d.Volume.Name) {
			return
		}
		switch n := m.store.Cluster.Find(d.Volume.Place()); {
		case n == nil && m.store.Cluster.AwaitsAgents(m.store.Now):
			p.Refuse(errs.Unavailable, "", "%s", state.AwaitedText)
			return
		case n == nil:
			p.Warn("%s is away, and deletes %s when it is back", d.Volume.Host, m.store.CurrentName(d.Name()))
		}
		p.Do(func() { m.purge(d) })
	}
}

func (m *Manager) purge(d *state.Deleted) {
	if !d.Purging {
		d.SetPurging()
		m.Snapshots.Purged(d.Volume.Name, d.Generation)
		m.Transfers.Purge(m.store.Now, d.Volume.Place(), volumes.Retire{Volume: d.Volume.Name, Generation: d.Generation, ID: d.Volume.Data.ID})
	}
	if m.store.Cluster.Find(d.Volume.Place()) == nil { // A machine that never returns must not keep it in the list.
		d.Forget()
	}
}

// EmptyTrash purges the deleted volumes whose time is over. It returns when the next one is due, or zero.
func (m *Manager) EmptyTrash() (next time.Time) {
	due, next := m.store.DueTrash()
	purged := map[string]bool{} // Their aliases stay until the next call, as do those of the other deleted volumes.
	for _, d := range due {
		if m.Transfers.Open(d.Volume.Name) == nil {
			purged[d.Volume.Name] = true
			m.purge(d)
		}
	}
	m.store.DropUnusedAliases(func(_, own string) bool {
		return !purged[own] && len(m.store.DeletedOf(own)) == 0 && !m.Snapshots.Has(own)
	})
	return next
}

// Deleted records that an agent has set the data of a removed volume aside. kept is that copy, or nil if it has found no data.
func (m *Manager) Deleted(step volumes.Retire, at volumes.Place, kept *volumes.Aside) {
	name := volumes.AsideName(step.Volume, step.Generation)
	if c, ok := m.store.Inventory.Live(step.Volume, at); ok && c.Data.Generation < step.Generation && (step.ID == "" || step.ID == c.Data.ID) {
		m.store.Inventory.Drop(at, step.Volume)
	}
	switch d := m.store.Trash[name]; {
	case kept == nil:
		m.Purged(step, at)
	case d != nil:
		r := d.Edit()
		r.Bytes, r.Written = kept.Bytes, kept.Written
	}
	m.store.ReviveOffers() // The volume's replica may have waited for this.
}

// Purged records that an agent no longer has the copy of a deletion.
func (m *Manager) Purged(step volumes.Retire, at volumes.Place) {
	name := volumes.AsideName(step.Volume, step.Generation)
	m.store.Inventory.Drop(at, name)
	if d := m.store.Trash[name]; d != nil {
		d.Forget()
	}
}

// Undeleted gives a volume what its record had before the deletion of a copy, if that is in the trash.
func (m *Manager) Undeleted(v *state.Volume, name string) {
	d := m.store.Trash[name]
	if d == nil {
		return
	}
	r, was := v.Edit(), d.Volume
	r.Project, r.Created, r.Unclaimed, r.Target, r.Machine = was.Project, was.Created, was.Unclaimed, was.Target, was.Machine
	r.Ownership, r.External, r.Directory, r.Pinned = was.Ownership, was.External, was.Directory, was.Pinned
	r.NeedsNoImage = was.NeedsNoImage
	r.OldCopies = slices.Concat(was.OldCopies, r.OldCopies)
	for _, alias := range was.Aliases {
		isFree := !m.store.Lookup(alias).HasData() && m.Transfers.Open(alias) == nil // A restore may be giving it other data.
		if isFree && len(v.Aliases) < state.MaxAliases {
			v.AddAlias(alias)
			if alias == was.Mounted && v.Mounted == "" {
				m.store.Rename(alias)
			}
		}
	}
	d.Forget()
}

// deletedByName returns the deleted volumes by their own names, the latest last.
func (m *Manager) deletedByName() map[string][]*state.Deleted {
	byName := map[string][]*state.Deleted{}
	for _, name := range sorted.Keys(m.store.Trash) {
		d := m.store.Trash[name]
		byName[d.Volume.Name] = append(byName[d.Volume.Name], d)
	}
	return byName
}

func showDeleted(d *state.Deleted) api.OldCopy {
	v := &d.Volume
	return api.OldCopy{
		Name: d.Name(), Kind: api.Deleted, Project: v.Project, Data: v.Data, AgentID: v.Agent, Host: v.Host,
		Bytes: d.Bytes, Written: d.Written, SetAside: d.Removed, Expires: d.Expires, Transfer: d.Name(),
	}
}
