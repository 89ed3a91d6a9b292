package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// A volume's first name is its own name. Records, agents and repositories use that name for good. A rename adds an alias, and makes it
// the current name, which is the only one that users see and may use. The others are former names:
//
//	renamed from a to b, and then to c    own name a, aliases b and c, current name c, former names a and b
//
// Stored versions, tasks and snapshots may have any of the names, so Lookup and Resolve accept all. Pass each name that comes from a
// user through OwnName, and each own name that goes to a user through CurrentName.
//
// The names outlive the volume while that has deleted data or snapshots, which go by the own name. So a file with the current name
// finds those, and a new volume for it gets the own name again.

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

// CurrentName returns the name by which users know the volume with an own name. That may also be the name of a retained copy:
// "a@7" becomes "c@7".
func (st *Store) CurrentName(own string) string {
	name, _, _ := strings.Cut(own, "@")
	current := st.unusedNames[name]
	if v := st.Volumes[name]; v != nil {
		current = v.Mounted
	}
	if current == "" {
		return own
	}
	return current + own[len(name):]
}

// CurrentNames returns the CurrentName of each name, in a new slice.
func (st *Store) CurrentNames(own []string) (all []string) {
	for _, name := range own {
		all = append(all, st.CurrentName(name))
	}
	return all
}

// OwnName is the reverse of CurrentName, for a name that a user has given. It returns an unknown name as it is.
//
// Errors: errs.Conflict if it is a former name.
func (st *Store) OwnName(given string) (string, error) {
	name, _, isCopy := strings.Cut(given, "@")
	isStored := func(c Copy) bool { return c.Name == given }
	if isCopy && st.CurrentName(given) == given && (st.Trash[given] != nil || slices.ContainsFunc(st.Inventory.Of(name), isStored)) {
		return given, nil // It may be the copy of an earlier volume, whose name has become the alias of another one.
	}
	own := st.Resolve(name) + given[len(name):]
	if current := st.CurrentName(own); current != given {
		return "", fmt.Errorf("%.500s; use that name: %w", api.Renamed(given, current), errs.Conflict)
	}
	return own, nil
}

// Rename makes one of the names that lead to a volume its current name. The volume may have been removed.
func (st *Store) Rename(name string) {
	own := st.Resolve(name)
	switch v := st.Volumes[own]; {
	case v == nil:
		st.unusedNames[own] = name
		st.Journal.Put("name/"+own, name)
	case name == own:
		v.Edit().Mounted = ""
	default:
		v.Edit().Mounted = name
	}
}

// repairUnusedNames makes unusedNames agree with unusedAliases after a load. Release 0.2.0 stores only the latter. Its deleted
// volumes have their current name, and for a volume that has only snapshots, an alias is more recent than the own name.
func (st *Store) repairUnusedNames() {
	guessed := map[string]string{} // by own name
	for _, alias := range sorted.Keys(st.unusedAliases) {
		guessed[st.unusedAliases[alias]] = alias
	}
	for _, name := range sorted.Keys(st.Trash) {
		if v := &st.Trash[name].Volume; guessed[v.Name] != "" && st.Resolve(v.CurrentName()) == v.Name {
			guessed[v.Name] = v.CurrentName()
		}
	}
	for _, own := range sorted.Keys(st.unusedNames) {
		if guessed[own] == "" {
			st.forgetUnusedName(own)
		} else if current := st.unusedNames[own]; st.Resolve(current) == own {
			guessed[own] = current
		}
	}
	st.unusedNames = guessed
}

func (st *Store) forgetUnusedName(own string) {
	delete(st.unusedNames, own)
	st.Journal.Put("name/"+own, nil)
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

// TakeAlias renames the volume, unless it has that name already, another volume has data under the name, or v has MaxAliases.
// It reports whether the name leads to v.
func (v *Volume) TakeAlias(name string) bool {
	if other := v.store.Lookup(name); other != v && !other.HasData() && len(v.Aliases) < MaxAliases {
		v.AddAlias(name)
		v.store.Rename(name)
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
		st.RecallAlias(alias, v.Name, alias == v.Mounted)
	}
}

// RecallAlias lets an alias lead to an own name again, as the snapshots in a new cluster have it. It changes nothing if either
// name leads elsewhere, and nothing for an anonymous volume, which an agent creates under the name of the replica. If latest is set,
// an alias that was unknown becomes the current name.
func (st *Store) RecallAlias(alias, own string, latest bool) {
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
	case replica > 0 || !free || count >= MaxAliases || v != nil && len(v.Aliases) >= MaxAliases:
		return
	case v == nil:
		st.unusedAliases[alias] = own
		st.Journal.Put("alias/"+alias, own)
		st.Rename(st.CurrentName(own))
	default:
		v.AddAlias(alias)
	}
	if latest {
		st.Rename(alias)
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
	if len(dropped) == 0 {
		return nil
	}
	left := map[string]bool{}
	for _, own := range st.unusedAliases { // The order does not matter.
		left[own] = true
	}
	for _, own := range sorted.Keys(st.unusedNames) {
		if !left[own] {
			st.forgetUnusedName(own)
		} else if st.Resolve(st.unusedNames[own]) != own {
			st.Rename(own)
		}
	}
	return dropped
}
