package backup

import (
	"slices"
	"time"

	api "mezzo/api/mezzo/backup"
	"mezzo/internal/sorted"
	"mezzo/master/history"
	"mezzo/master/registry"
	"mezzo/replog/state"
)

// amend returns the variables with which the restored log begins, and the record of the restore. sealed is the new
// authority, or nil. history.Pause says what else changes.
//
// Errors: errs.Corrupt; errs.Unsupported if a newer release wrote the registry.
func amend(c *api.Contents, sealed []byte, now time.Time) (all []state.Variable, record api.Restore, err error) {
	if all, err = state.Decode(c.Chunks); err != nil {
		return nil, record, err
	}
	stored := registry.NewState()
	var chain history.Chain
	for _, v := range all {
		if v.Name() == history.Name {
			chain = history.Decode(v.Value())
		}
		if err := stored.Add(registry.Change{Name: v.Name(), Value: v.Value()}); err != nil {
			return nil, record, err
		}
	}
	record = api.Restore{Taken: c.Taken, Restored: now.UTC()}
	changes := history.Pause(stored, chain, 0, &record)
	if sealed != nil {
		changes = append(changes, registry.Authority(sealed))
	}
	return apply(all, changes), record, nil
}

// apply returns the variables after changes that delete nothing. The changed ones have no version yet.
func apply(all []state.Variable, changes []registry.Change) []state.Variable {
	changed := map[string][]byte{}
	for _, c := range changes {
		changed[c.Name] = c.Value
	}
	all = slices.DeleteFunc(all, func(v state.Variable) bool { return changed[v.Name()] != nil })
	for _, name := range sorted.Keys(changed) {
		all = append(all, state.New(name).Mutate(changed[name]))
	}
	return all
}
