// Package volume has the rules that bind data to an agent: when a volume gets its agent, which services must stay together, and
// which tasks may write. It connects the volumes with their snapshots. Package relocation brings them to another agent.
//
//mezzo:pure package
package volume

import (
	"fmt"
	"slices"
	"strings"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/snapshots"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/transfer"
	"mezzo/internal/sorted"
)

// Manager knows what happens to a team's volumes besides their use by tasks.
type Manager struct {
	Snapshots *snapshots.Controller
	Transfers *transfer.Tracker // nil until LoadTransfers
	store     *state.Store
}

// NewManager returns a Manager with the policies and the snapshots of records.
//
// Errors: errs.Corrupt.
func NewManager(store *state.Store, records map[string][]byte) (*Manager, error) {
	controller, err := snapshots.New(snapshotCluster{store}, records, store.Paused())
	if err != nil {
		return nil, err
	}
	store.AgentsListed.Watch(controller.Changed)
	store.AgentsChanged.Watch(controller.Changed)
	store.VolumesChanged.Watch(controller.Changed)
	return &Manager{Snapshots: controller, store: store}, nil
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
	for _, name := range sl.Volumes(v) {
		if why := m.Transfers.Blocks(name, n.Place(), !v.Interruptible); why != "" {
			return why
		}
		switch vol := m.store.EnsureMounted(v, name, sl.Service.Project); {
		case len(vol.Copies) > 0:
			return WhichCopy(name, vol.Copies)
		case vol.Mixed != "":
			return WhyMixed(vol)
		case vol.Agent != "" && !vol.On(n):
			return fmt.Sprintf("%s is on %s", vol.Title(), vol.Host)
		}
		if heir := heirOf(sl.Service, v, name); heir != nil {
			return fmt.Sprintf("%s writes to volume %s now; `mezzo down %s` frees it", heir.Name, name, heir.Name)
		}
	}
	return ""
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
	return fmt.Sprintf("volume %s has copies on %s; choose one with `mezzo volumes use AGENT %[1]s`", name,
		strings.Join(hosts[:min(len(hosts), 5)], ", "))
}

// WhyMixed returns why no task may start with a volume, and the ways out. It returns "" if the volume is not marked.
func WhyMixed(v *state.Volume) string {
	if v.Mixed == "" {
		return ""
	}
	return fmt.Sprintf("volume %s may not match the other volumes, because their replacement has failed halfway; "+
		"`%s` completes it, and `mezzo volumes use %s %[1]s` accepts the data as it is", v.Name, v.Mixed, v.Host)
}

// List returns the volumes that a project has made or uses, sorted by name.
func (m *Manager) List(project string) (all []api.Volume) {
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
		out.External, out.Owned = v.External, v.Owned
		out.Protection = m.Snapshots.Protection(name)
		m.showTransfer(v, &out)
		if v.Agent != "" {
			if n := m.store.Cluster.Home(v); n != nil {
				out.AgentID = n.ID
			} else {
				out.Lost = m.store.Cluster.Known
			}
		}
		all = append(all, out)
	}
	return all
}

// showTransfer completes the status of a volume.
func (m *Manager) showTransfer(v *state.Volume, out *api.Volume) {
	out.Pinned, out.OldCopies = v.Pinned, slices.Clone(v.OldCopies)
	if t := m.Transfers.Of(v.Name); t != nil {
		out.Transfer = new(t.ShowBriefly())
	}
}

func usedBy(v *state.Volume) (names []string) {
	for _, s := range state.SortedServices(v.Users) {
		names = append(names, s.Name)
	}
	return names
}

// InFlux reports whether a volume is in a transfer, or it is not known which of its copies counts.
func (m *Manager) InFlux(v *state.Volume) bool {
	return len(v.Copies) > 0 || v.Mixed != "" || m.Transfers.Open(v.Name) != nil
}
