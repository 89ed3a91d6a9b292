package status

import (
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
)

// revertedHome returns the agent of a volume if the volume may have lost writes with a revert of that agent's disk, and otherwise nil.
// That is not so for data that was created or restored afterwards.
func revertedHome(st *state.Store, v *state.Volume) *state.Node {
	n := st.Cluster.Home(v)
	if n == nil || n.Reverted.IsZero() || !v.HasData() {
		return nil
	}
	if isNewer := v.Created.After(n.Reverted) || v.Data.Generation > n.Reverted.UnixMilli(); isNewer { // Generations follow the clock.
		return nil
	}
	return n
}

// revertedText warns of the first volume of a service that may have lost writes. It is empty if there is none.
func revertedText(s *state.Service) string {
	for _, v := range s.Volumes {
		if n := revertedHome(s.Store, v); n != nil && !s.Removed {
			return "volume " + v.CurrentName() + " may lack its latest writes, because " + volumes.RevertedCause(n.Host) + ": " +
				volumes.RevertedStepFor(v.CurrentName())
		}
	}
	return ""
}

// RevertedDisks returns the agents whose disks are older than they were, sorted by ID.
func (rep *Reporter) RevertedDisks() (all []api.RevertedDisk) {
	st := rep.store
	for _, n := range st.Cluster.Sorted() {
		if n.Reverted.IsZero() {
			continue
		}
		disk := api.RevertedDisk{Host: n.Host, Noticed: n.Reverted}
		for _, name := range sorted.Keys(st.Volumes) {
			if v := st.Volumes[name]; revertedHome(st, v) == n {
				disk.Volumes = append(disk.Volumes, v.CurrentName())
			}
		}
		slices.Sort(disk.Volumes)
		all = append(all, disk)
	}
	return all
}
