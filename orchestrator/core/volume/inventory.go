package volume

import (
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
)

// Agents report the copies that they hold. The core compares each with the record that has its name:
//
//	the record                   the copy                               the core
//	has no data                  is the only one                        takes it, so that no service starts empty beside it
//	has no data                  is one of several                      asks the user
//	has data, but no ID          is on its disk                         takes the copy's identity
//	is unreported                is on its disk                         takes it
//	has had a failed restore     is the one that this has installed     takes it
//	has an ID                    has that ID, and a later generation    follows it: the records are from a backup
//
// It lists any other copy for the user, and never deletes one. It also learns the aliases that its records lack.

// SetInventory records what an agent holds.
func (m *Manager) SetInventory(at volumes.Place, copies []volumes.Copy) {
	m.store.Inventory.Set(at, copies)
	m.unclaimedStale = true
	stems := map[string]bool{} // of the anonymous volumes without a record
	for _, c := range copies {
		if v := m.store.Volumes[c.Name]; v != nil {
			m.Compare(v)
		} else if stem, _ := spec.AnonymousOwner(c.Name); stem != "" {
			stems[stem] = true
		}
		m.recallAlias(state.Copy{Copy: c, At: at})
		m.followCopy(state.Copy{Copy: c, At: at})
	}
	if len(stems) > 0 {
		m.store.EachService(func(s *state.Service) {
			if stems[s.Stem] {
				s.MarkDirty()
			}
		})
	}
}

// recallAlias gives a volume the alias that one of its copies has, unless that name leads elsewhere. It adds a record if necessary.
func (m *Manager) recallAlias(c state.Copy) {
	st, alias := m.store, c.Alias.Name
	isFree := func(name string) bool { return st.Resolve(name) == name }
	if alias == "" || st.HasVolume(alias) || !isFree(alias) || !isFree(c.Name) {
		return
	}
	_, replica := spec.AnonymousOwner(alias)
	if !slices.Contains(m.Found(c.Name), c) || len(m.Found(alias)) > 0 || replica > 0 && c.Alias.Target == "" {
		return
	}
	v := st.Volumes[c.Name]
	if v == nil && st.HasRoomForVolume() {
		v = st.EnsureVolume(c.Name, "")
		r := v.Edit()
		r.Unclaimed, r.Ownership = true, state.Foreign
	}
	if v == nil || len(v.Aliases) >= state.MaxAliases {
		return
	}
	// An agent may only name the data that it has itself.
	if v.Agent != "" && !v.Place().Is(c.At) || v.Data.ID != "" && v.Data.ID != c.Data.ID {
		return
	}
	if replica > 0 {
		v.Edit().Target = c.Alias.Target
	}
	v.AddAlias(alias)
	st.Rename(alias)
}

// TakeAnonymous adds the anonymous volumes of a service that agents have, and that no task will report. Otherwise their replicas
// would start empty elsewhere. It leaves a replica alone while that has a task.
func (m *Manager) TakeAnonymous(s *state.Service) {
	st := m.store
	byReplica := st.Inventory.Anonymous(s.Stem)
	if len(byReplica) == 0 || s.Removed || s.RecordsUnreliable() || !s.Current.Spec.KeepsVolumes() {
		return
	}
	busy := map[int]bool{}
	for _, sl := range s.Slots {
		busy[sl.Number] = busy[sl.Number] || len(sl.Tasks) > 0
	}
	for _, number := range sorted.Keys(byReplica) {
		for _, name := range byReplica[number] {
			if !busy[number] && m.isUnknown(name) && len(m.Found(name)) > 0 && st.HasRoomForVolume() {
				st.EnsureVolume(name, s.Project).Edit().Machine = s.Current.Spec.Global
			}
		}
	}
}

// isUnknown reports whether no volume, alias or open transfer has a name.
func (m *Manager) isUnknown(name string) bool {
	return !m.store.HasVolume(name) && m.store.Resolve(name) == name && m.Transfers.Open(name) == nil
}

// Found returns the copies that a volume without data could take. Those that wait to be set aside don't count.
func (m *Manager) Found(name string) (all []state.Copy) {
	for _, c := range m.store.Inventory.Of(name) {
		if !c.Retained() && !m.Transfers.Retires(name, c.At) {
			all = append(all, c)
		}
	}
	return all
}

// Compare brings the record of a volume up to date with the copies that agents have reported.
func (m *Manager) Compare(v *state.Volume) {
	found := m.Found(v.Name)
	if len(found) == 0 || m.store.Paused() || m.Transfers.Open(v.Name) != nil {
		return
	}
	if !v.HasData() {
		m.takeFound(v, found)
		return
	}
	for _, c := range found {
		atHome := v.Place().Is(c.At)
		later := c.Data.Generation > max(v.Data.Generation, v.LastGeneration)
		switch {
		case atHome && v.IsUnreported():
			Bind(m.store, v.Name, c.At, c.Data)
		case atHome && slices.Contains(v.Unconfirmed, c.Data.Generation):
			Bind(m.store, v.Name, c.At, c.Data)
			v.SetRestored(m.store.RestoredNow(state.UnknownMark, ""))
			m.Snapshots.Soon(v.Name) // Its snapshots may have other data.
		case atHome && v.Data.ID == "" && c.Data.Generation >= v.Data.Generation && len(v.Copies) == 0:
			r := v.Edit()
			r.Data, r.Disk = c.Data, c.At.Disk
			m.Snapshots.Identify(v.Name, c.Data.ID)
		case v.Disk == "" && v.Data.ID != "" && c.Data == v.Data: // A task has reported it before the list of agents had its disk.
			v.Edit().Disk = c.At.Disk
		case c.Data.ID == v.Data.ID && later && (atHome || !hasLiveTask(v)):
			Bind(m.store, v.Name, c.At, c.Data)
		}
	}
}

func hasLiveTask(v *state.Volume) bool {
	_, live := v.LostTasks()
	return live != nil
}

// takeFound gives a volume without data the only copy that it can mean.
func (m *Manager) takeFound(v *state.Volume, found []state.Copy) {
	var hosts []string
	found = slices.DeleteFunc(found, func(c state.Copy) bool {
		unused := c.Data.ID == v.Data.ID // A launch has created it, and has then failed.
		return unused || v.Machine && !v.Place().Is(c.At)
	})
	for _, c := range found {
		hosts = append(hosts, c.At.Host)
	}
	slices.Sort(hosts)
	switch {
	case len(found) == 1:
		Bind(m.store, v.Name, found[0].At, found[0].Data).Edit().Ownership = state.Foreign
	case len(found) > 1 && !slices.Equal(hosts, v.Copies):
		v.Edit().Copies = hosts
	}
}

// CopiesOf returns the copies with a name that no service gets: those that transfers have replaced, the deleted ones, and those
// that only the agents know.
func (m *Manager) CopiesOf(name string, deleted []*state.Deleted) (all []api.OldCopy) {
	v := m.store.Volumes[name]
	if v != nil {
		all = slices.Clone(v.OldCopies)
	}
	for i := range all {
		all[i].Kind = api.Replaced
	}
	for _, d := range deleted {
		all = append(all, showDeleted(d))
	}
	for _, c := range m.store.Inventory.Of(name) {
		listed := func(old api.OldCopy) bool { return old.Name == c.Name && old.Host == c.At.Host }
		current := v != nil && v.Place().Is(c.At) && (v.Data.ID == "" || v.Data == c.Data)
		passing := m.Transfers.Retires(name, c.At) || m.Transfers.Open(name) != nil
		switch i := slices.IndexFunc(all, listed); {
		case i >= 0:
			all[i].Data = c.Data
		case c.Retained() || !current && !passing:
			all = append(all, ShowCopy(c))
		}
	}
	return all
}

// ShowCopy describes a copy that the records lack.
func ShowCopy(c state.Copy) api.OldCopy {
	out := api.OldCopy{
		Name: c.Name, Kind: api.Unclaimed, Data: c.Data, AgentID: c.At.Agent, Host: c.At.Host, Bytes: c.Bytes, Written: c.Written,
	}
	if _, generation, retained := volumes.ParseAside(c.Name); retained {
		out.Kind, out.Transfer = api.Replaced, fmt.Sprint(generation) // The volumes of one transfer have the same.
	}
	return out
}
