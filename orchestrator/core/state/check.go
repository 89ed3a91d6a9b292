package state

import (
	"fmt"
	"maps"
	"slices"

	"mezzo/api/errs"
)

// CheckIndexes compares the store's running sums and private indexes with a recomputation from the whole model. It is for tests.
//
// Errors: errs.Corrupt.
func (st *Store) CheckIndexes() error {
	st.Footprint() // measures the dirty services
	var bytes int64
	var mounts int
	services, regular := map[*Service]bool{}, map[*Service]bool{}
	st.EachServiceAndOneOff(func(s *Service) {
		bytes += s.estimate()
		if st.Wanting[s] && s.OneOff == nil {
			services[s] = true
		}
		if st.Wanting[s] && slices.ContainsFunc(s.Slots, (*Slot).wantsRegular) {
			regular[s] = true
		}
	})
	for _, v := range st.Volumes {
		mounts += len(v.Tasks)
	}
	wrong := ""
	switch {
	case bytes != st.servicesBytes || mounts != st.mounts:
		wrong = "its footprint"
	case !maps.Equal(services, st.wantingServices) || !maps.Equal(regular, st.wantingRegular):
		wrong = "what waits for offers"
	case !st.inputsAreIndexed():
		wrong = "the inputs of one-off jobs"
	case !st.trashIsIndexed():
		wrong = "the trash"
	default:
		return nil
	}
	return fmt.Errorf("the store is wrong about %s: %w", wrong, errs.Corrupt)
}

func (st *Store) inputsAreIndexed() bool {
	st.OneOffVersions()
	versions := 0
	for _, s := range st.OneOffs.Services {
		for _, v := range s.Versions {
			versions++
			if st.oneOffVersions.members[v].key != InputKeyOf(v.Spec, &v.VersionRecord) {
				return false
			}
		}
	}
	return versions == len(st.oneOffVersions.members)
}

func (st *Store) trashIsIndexed() bool {
	ofProject, names := map[string]int{}, 0
	for _, d := range st.Trash {
		ofProject[d.Volume.Project]++
		names += 1 + len(d.Volume.Aliases)
		if found, _ := st.trash.order.Get(d); found != d {
			return false
		}
	}
	for name, all := range st.trash.byName {
		names -= len(all)
		if slices.ContainsFunc(all, func(d *Deleted) bool { return st.Trash[d.Name()] != d || !d.Volume.HasName(name) }) {
			return false
		}
	}
	return names == 0 && st.trash.order.Len() == len(st.Trash) && maps.Equal(ofProject, st.trash.ofProject)
}
