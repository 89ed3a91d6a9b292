package volume

import (
	"encoding/json"

	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
)

// An unclaimed copy is data on an agent whose name has no record. A new volume with that name takes the copy, but only if
// this leader has read the agent's inventory. Two rules keep a service from starting empty until then:
//
//   - A new leader creates no volume while agents may still reconnect; see state.Cluster.AwaitedInventory.
//   - The core stores where it has seen each unclaimed copy, so a plan can ask even if that agent stays away.

// unclaimedKind is the kind of the records that store Manager.unclaimed.
const unclaimedKind = "unclaimed"

func (m *Manager) loadUnclaimed(_, name string, data []byte) error {
	var at volumes.Place
	err := json.Unmarshal(data, &at)
	m.unclaimed[name] = at
	return err
}

// SetUnread records the registered agents whose inventories this leader has not read yet.
func (m *Manager) SetUnread(agents map[string]bool) {
	m.store.Cluster.SetUnread(agents)
	m.unclaimedStale = true
	m.store.ReviveOffers()
}

// UnseenCopy returns the host on which an earlier leader saw an unclaimed copy of a volume, or "" if there was none or if
// the present inventories show a copy.
func (m *Manager) UnseenCopy(name string) (host string) {
	if len(m.Found(name)) > 0 {
		return ""
	}
	return m.unclaimed[name].Host
}

// UnclaimedNames returns the sorted names of the unclaimed copies that the core has stored.
func (m *Manager) UnclaimedNames() []string { return sorted.Keys(m.unclaimed) }

// SaveUnclaimed updates the records of unclaimed copies from the inventories. It stores none for a team without projects
// and volumes, because the scheduler of such a team must be able to end.
func (m *Manager) SaveUnclaimed() {
	st := m.store
	inUse := len(st.Projects)+len(st.Volumes) > 0
	if inUse && !m.unclaimedStale {
		return
	}
	m.unclaimedStale = !inUse
	for _, name := range m.UnclaimedNames() {
		if !inUse || st.Lookup(name).HasData() || !m.mayStillStore(m.unclaimed[name], name) {
			delete(m.unclaimed, name)
			st.Journal.Put(unclaimedKind+"/"+name, nil)
		}
	}
	if !inUse {
		return
	}
	for _, name := range st.Inventory.Names() {
		if _, stored := m.unclaimed[name]; stored || !m.isUnknown(name) || len(m.unclaimed) >= state.MaxVolumes {
			continue
		}
		if found := m.Found(name); len(found) > 0 {
			m.unclaimed[name] = found[0].At
			st.Journal.Put(unclaimedKind+"/"+name, found[0].At)
		}
	}
}

// mayStillStore reports whether an agent lists a copy of a volume, or is still a part of the cluster but has not been heard.
func (m *Manager) mayStillStore(at volumes.Place, name string) bool {
	k := &m.store.Cluster
	if c, listed := m.store.Inventory.Live(name, at); listed {
		return c.At == at && !m.Transfers.Retires(name, at) // If the agent has a new ID, the caller stores the copy again.
	}
	n := k.Find(at)
	if n == nil {
		n = k.Nodes[at.Agent]
	}
	return !k.Known || n != nil && k.LacksInventory(n)
}
