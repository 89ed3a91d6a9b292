// Package volume has the rules that bind data to an agent: when a volume gets its agent, which services must stay together, and
// which tasks may write. It connects the volumes with their snapshots. Package volumemove brings them to another agent.
//
//mezzo:pure package
package volume

import (
	"fmt"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/snapshots"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
)

// Manager knows what happens to a team's volumes besides their use by tasks.
type Manager struct {
	Snapshots *snapshots.Controller
	Transfers *transfer.Tracker // nil until LoadTransfers
	store     *state.Store
	writeOff  func(*state.Task) // is lifecycle.WriteOff

	// unclaimed maps the name of each unclaimed copy to an agent that stores it. It is stored; see unclaimed.go.
	unclaimed      map[string]volumes.Place
	unclaimedStale bool // agents, inventories or volumes have changed since SaveUnclaimed
}

// NewManager returns a Manager with the policies and the snapshots of records.
//
// Errors: errs.Corrupt.
func NewManager(store *state.Store, writeOff func(*state.Task), records map[string][]byte) (*Manager, error) {
	controller, err := snapshots.New(snapshotCluster{store}, records, store.Paused(), store.Config.LastRestore)
	if err != nil {
		return nil, err
	}
	store.AgentsListed.Watch(controller.Changed)
	store.AgentsChanged.Watch(controller.Changed)
	store.VolumesChanged.Watch(controller.Changed)
	m := &Manager{Snapshots: controller, store: store, writeOff: writeOff, unclaimed: map[string]volumes.Place{}}
	store.VolumeEmpty = m.Compare
	store.AgentsListed.Watch(m.forgetRemovedCopies)
	markStale := func() { m.unclaimedStale = true }
	store.AgentsListed.Watch(markStale)
	store.VolumesChanged.Watch(markStale)
	return m, state.EachRecord(records, m.loadUnclaimed, unclaimedKind)
}

// LoadTransfers reads the transfers of records. world performs their steps.
//
// Errors: errs.Corrupt.
func (m *Manager) LoadTransfers(world transfer.World, records map[string][]byte) (err error) {
	m.Transfers, err = transfer.Load(world, records)
	return err
}

// Blocks returns why the volumes of a version keep the slot's next task off an agent, or "".
func (m *Manager) Blocks(sl *state.Slot, v *state.Version, n *state.Node) string {
	if t := m.awaitedRestore(sl); t != nil {
		return "waits for " + t.Title()
	}
	if why := m.WhyUnnumbered(sl, v, n); why != "" { // Only the slot's own agent gets here.
		return why
	}
	if v.Spec.KeepsVolumes() && m.awaitsDeletion(sl, n) {
		return "still has a deleted volume of the replica"
	}
	for _, name := range sl.Volumes(v) {
		if why := m.Transfers.Blocks(name, m.store.CurrentName(name), n.Place(), !v.Interruptible); why != "" {
			return why
		}
		vol := m.store.EnsureMounted(v, name, sl.Service.Project)
		name = vol.CurrentName()
		if former := leftBehind(vol, sl, v); former != nil && !followsJob(sl, n) {
			vol = former
		}
		switch {
		case len(vol.Copies) > 0:
			return WhichCopy(name, vol.Copies)
		case vol.Mixed != "":
			return WhyMixed(vol)
		case vol.Agent != "" && !vol.On(n):
			return fmt.Sprintf("%s is on %s", vol.Title(), vol.Host)
		case vol.IsTwin(n):
			return fmt.Sprintf("%s has an outdated copy of the disk of %s; `mezzo volumes use %[1]s %[3]s` takes it anyway", n.Host, vol.Host, name)
		case vol.Agent == "" && vol.Exists && !vol.External && !vol.IsHostPaths():
			return fmt.Sprintf("volume %s waits for its data; `mezzo volumes restore %[1]s` brings it, and `mezzo up %s` starts empty",
				name, api.LeaveDataFlag)
		case !n.Listed && !vol.IsHostPaths():
			return "the list of agents has not arrived yet"
		case vol.Agent == "" && !vol.IsHostPaths():
			if other, until := m.store.Cluster.AwaitedInventory(m.store.Now); other != nil {
				m.store.ReviveOffersAt(until)
				return fmt.Sprintf("%s has not reported yet whether it stores a volume %s", other.Host, name)
			}
		}
		if other := rightfulWriter(sl, v, vol); other != nil {
			return fmt.Sprintf("%s writes to volume %s now; `mezzo down %s` frees it", other.Name, name, other.Title())
		}
	}
	return ""
}

// awaitsDeletion reports whether an agent has yet to set aside a copy of a removed anonymous volume of the slot, also one that a
// transfer has replaced before the removal. A task would find that data.
func (m *Manager) awaitsDeletion(sl *state.Slot, n *state.Node) bool {
	return slices.ContainsFunc(m.Transfers.Retiring(n.Place()), func(name string) bool {
		stem, number := spec.AnonymousOwner(name)
		return stem == sl.Service.Stem && number == sl.Number && !m.store.HasVolume(name)
	})
}

// awaitedRestore returns the transfer that will give the slot an anonymous volume of which the core has no record, or nil.
func (m *Manager) awaitedRestore(sl *state.Slot) *transfer.Transfer {
	for _, t := range m.Transfers.Active() {
		for _, item := range t.Items {
			if m.store.Volumes[item.Name] != nil || !t.Open() {
				continue
			}
			if stem, number := spec.AnonymousOwner(item.Name); stem == sl.Service.Stem && number == sl.Number {
				return t
			}
		}
	}
	return nil
}

// WhichCopy asks the user to choose among the copies of a volume.
func WhichCopy(name string, hosts []string) string {
	return fmt.Sprintf("volume %s has copies on %s; choose one, as in `mezzo volumes use %[3]s %[1]s`", name,
		strings.Join(hosts[:min(len(hosts), 5)], ", "), strings.Join(hosts[:min(len(hosts), 1)], ""))
}

// WhyMixed returns why no task may start with a volume, and the ways out. It returns "" if the volume is not marked.
func WhyMixed(v *state.Volume) string {
	if v.Mixed == "" {
		return ""
	}
	return fmt.Sprintf("volume %s may not match the other volumes, because their replacement has failed halfway; "+
		"`%s` completes it, and `mezzo volumes use %s %[1]s` accepts the data as it is", v.CurrentName(), v.Mixed, v.Host)
}

// List returns the volumes that a project has made or uses, under their own names. See ShowNames.
func (m *Manager) List(project string) (all []api.Volume) {
	deleted, down := m.deletedByName(), map[string]map[*state.Volume][]api.VolumeClaim{}
	for _, name := range sorted.Keys(m.store.Volumes) {
		v := m.store.Volumes[name]
		used := slices.ContainsFunc(state.SortedServices(v.Users), func(s *state.Service) bool { return s.Project == project })
		selected := project == "" || v.Project == project || used
		if v.IsHostPaths() || !selected {
			continue
		}
		out := api.Volume{Name: name, AgentID: v.Agent, Host: v.Host, Created: v.Created}
		for _, s := range state.SortedServices(v.Users) {
			if s.OneOff != nil {
				out.OneOffs = append(out.OneOffs, s.Name)
			} else {
				out.UsedBy = append(out.UsedBy, s.Name)
			}
		}
		out.Project = v.Project
		out.External, out.Owned, out.Directory = v.External, v.Ownership == state.Owned, v.Directory
		out.Data, out.Writers = v.Data, v.Writers[:min(len(v.Writers), maxShownClaims)]
		if down[v.Project] == nil {
			down[v.Project] = m.downClaims(v.Project)
		}
		out.Claims = append(claimsOn(v), down[v.Project][v]...)
		out.Claims = out.Claims[:min(len(out.Claims), maxShownClaims)]
		out.OldCopies = m.CopiesOf(name, deleted[name])
		out.Protection = m.Snapshots.Protection(name)
		m.showTransfer(v, &out)
		if v.Agent != "" {
			if n := m.store.Cluster.Home(v); n != nil {
				out.AgentID, out.Lost = n.ID, n.Verdict >= state.Missing
			} else {
				out.Lost = m.store.Cluster.Known
			}
		}
		all = append(all, out)
	}
	return all
}

// maxShownClaims limits api.Volume.Claims and Writers.
const maxShownClaims = 20

// claimsOn returns the first mounts of services that get a volume.
func claimsOn(v *state.Volume) (all []api.VolumeClaim) {
	for _, s := range state.SortedServices(v.Services) {
		if len(all) >= maxShownClaims {
			break
		}
		c := api.VolumeClaim{Project: s.Project, Service: s.Name, Machine: s.Current.Spec.Global}
		for _, mount := range s.Current.Spec.Task.Mounts {
			if mount.Kind == spec.VolumeMount && s.Current.Mounts([]string{mount.Source}, v) {
				c.Target, c.Replica, c.Writes = mount.Target, s.Current.NumberIn(v), !mount.ReadOnly
				all = append(all, c)
			}
		}
		if number := s.AnonymousNumber(v); number > 0 && !v.HiddenBy(s.Current.Spec.Task.Mounts) {
			c.Target, c.Replica, c.Writes = v.Target, number, true
			all = append(all, c)
		}
	}
	return all
}

// downClaims returns the mounts of a project's services that are down, by their volumes.
func (m *Manager) downClaims(project string) map[*state.Volume][]api.VolumeClaim {
	byVolume := map[*state.Volume][]api.VolumeClaim{}
	for _, claims := range m.store.DownClaims(project) {
		for _, c := range m.store.Expand(claims) {
			v := m.store.Lookup(c.Name)
			if v == nil || len(byVolume[v]) == maxShownClaims {
				continue
			}
			byVolume[v] = append(byVolume[v], api.VolumeClaim{
				Project: project, Service: c.Service, Target: c.Mount.Target, Replica: c.Replica, Machine: c.Global, Writes: !c.Mount.ReadOnly,
				Down: true,
			})
		}
	}
	return byVolume
}

// ListCopies returns the copies whose name no volume has, sorted by name. With a project, it returns only its deleted volumes.
func (m *Manager) ListCopies(project string) (all []api.OldCopy) {
	deleted := m.deletedByName()
	names := slices.Concat(sorted.Keys(deleted), m.store.Inventory.Names())
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if m.store.Volumes[name] == nil {
			all = append(all, m.CopiesOf(name, deleted[name])...)
		}
	}
	m.showCopyNames(all)
	return slices.DeleteFunc(all, func(c api.OldCopy) bool { return project != "" && c.Project != project })
}

// showTransfer completes the status of a volume.
func (m *Manager) showTransfer(v *state.Volume, out *api.Volume) {
	out.Pinned = v.Pinned
	if t := m.Transfers.Of(v.Name); t != nil {
		out.Transfer = new(m.ShowTransfer(t.ShowBriefly()))
	}
}

func usedBy(v *state.Volume) (names []string) {
	for _, s := range state.SortedServices(v.Users) {
		names = append(names, s.Name)
	}
	return names
}
