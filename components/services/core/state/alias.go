package state

import (
	"cmp"
	"slices"

	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// An alias is a further name of a volume. It outlives the volume while that has deleted data or snapshots, which go by the own name.
// So a file that still has the alias finds those, and a new volume for it gets the own name again.

// MaxAliases limits the aliases of one volume.
const MaxAliases = 16

// Lookup returns the volume that has a name, as its own or as an alias, or nil.
func (st *Store) Lookup(name string) *Volume { return cmp.Or(st.Volumes[name], st.aliases[name]) }

// Resolve returns the own name that an alias leads to, which no volume may have now. It returns any other name as it is.
func (st *Store) Resolve(name string) string {
	if v := st.aliases[name]; v != nil {
		return v.Name
	}
	return cmp.Or(st.unusedAliases[name], name)
}

// HasAliases reports whether a volume has an alias, or serves a replica with another number than its own.
func (st *Store) HasAliases() bool { return len(st.aliases)+len(st.renumbered) > 0 }

// Aliases returns all names of each volume that has an alias.
func (st *Store) Aliases() (all [][]string) {
	for _, name := range sorted.Keys(st.aliases) {
		if v := st.aliases[name]; v.Aliases[0] == name {
			all = append(all, v.Names())
		}
	}
	return all
}

// LatestAlias returns the alias that the volume's agent stores, because other masters may not know it. It may be empty.
func (v *Volume) LatestAlias() (alias volumes.Alias) {
	if len(v.Aliases) == 0 {
		return alias
	}
	alias.Name = cmp.Or(v.Mounted, v.Aliases[len(v.Aliases)-1])
	if _, replica := spec.AnonymousOwner(alias.Name); replica > 0 {
		alias.Target = v.Target
	}
	if !alias.Valid() {
		return volumes.Alias{}
	}
	return alias
}

// TakeAlias is AddAlias, unless another volume has data under the name, or v has MaxAliases. It reports whether the name leads to v.
func (v *Volume) TakeAlias(name string) bool {
	if other := v.store.Lookup(name); other != v && !other.HasData() && len(v.Aliases) < MaxAliases {
		v.AddAlias(name)
	}
	return v.HasName(name)
}

// AddAlias lets a name lead to the volume. A volume that has the name now must have no data, and is forgotten.
func (v *Volume) AddAlias(name string) {
	st := v.store
	var users []*Service
	if empty := st.Lookup(name); empty != nil {
		users = SortedServices(empty.Users)
		st.dropVolume(empty)
	}
	st.DropUnusedAliases(func(alias, own string) bool { return alias == name || own == name })
	v.Edit().Aliases = append(slices.Clip(v.Aliases), name)
	st.indexNames(v)
	for _, s := range users {
		s.ClaimVolumes()
		s.MarkDirty()
	}
}

// keepAliases keeps those of a volume that is being forgotten.
func (st *Store) keepAliases(v *Volume) {
	for _, alias := range v.Aliases {
		st.RecallAlias(alias, v.Name)
	}
}

// RecallAlias lets an alias lead to an own name again, as the snapshots in a new cluster have it. It changes nothing if either
// name leads elsewhere, and nothing for an anonymous volume, which an agent creates under the name of the replica.
func (st *Store) RecallAlias(alias, own string) {
	_, replica := spec.AnonymousOwner(alias)
	free := st.Lookup(alias) == nil && st.Resolve(alias) == alias && st.Resolve(own) == own && alias != own
	count := 0
	for _, other := range st.unusedAliases { // The order does not matter.
		free = free && other != alias
		if other == own {
			count++
		}
	}
	switch v := st.Volumes[own]; {
	case replica > 0 || !free || count >= MaxAliases:
	case v == nil:
		st.unusedAliases[alias] = own
		st.Journal.Put("alias/"+alias, own)
	case len(v.Aliases) < MaxAliases:
		v.AddAlias(alias)
	}
}

// DropUnusedAliases forgets the selected aliases of the volumes that were removed, and returns them.
func (st *Store) DropUnusedAliases(selected func(alias, own string) bool) (dropped []string) {
	for _, alias := range sorted.Keys(st.unusedAliases) {
		if selected(alias, st.unusedAliases[alias]) {
			delete(st.unusedAliases, alias)
			st.Journal.Put("alias/"+alias, nil)
			dropped = append(dropped, alias)
		}
	}
	return dropped
}
