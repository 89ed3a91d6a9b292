package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
)

// This file implements the renaming of volumes. A rename moves no data. A volume's first name is its "own name",
// which records, agents and snapshot repositories use forever. A rename adds an alias and makes it the "current
// name", the only name that users see and may use. All other names are "former names". For example:
//
//	renamed from a to b, and then to c    own name a, aliases b and c, current name c, former names a and b
//
// Stored versions, tasks and snapshots may contain any of the names, so Lookup and Resolve accept all of them. Pass
// each name that comes from a user through OwnName, and each own name that is shown to a user through CurrentName.
//
// The names outlive a removed volume for as long as its deleted data or its snapshots exist, because these are
// filed under the own name. Such names are called "unused". In the example, a Compose file that mounts c after the
// removal still finds the snapshots of a, and the new volume gets the own name a again.

// MaxAliases limits the aliases of one volume.
const MaxAliases = 16

// Lookup returns the existing volume whose own name or alias is name, or nil.
func (st *Store) Lookup(name string) *Volume { return cmp.Or(st.Volumes[name], st.aliases[name]) }

// Resolve returns the own name to which an alias leads, even if that volume has been removed. It returns any other
// name unchanged.
func (st *Store) Resolve(name string) string {
	if v := st.aliases[name]; v != nil {
		return v.Name
	}
	return cmp.Or(st.unusedAliases[name], name)
}

// CurrentName translates a volume's own name into the name by which users know it. It also accepts the name of a
// retained copy: if volume a is now called c, "a@7" becomes "c@7". It returns an unknown name unchanged.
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

// OwnName translates a name that a user has given into the own name. It is the reverse of CurrentName, and returns
// an unknown name unchanged.
//
// Errors: errs.Conflict if given is a former name. The message tells the user the current name.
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

// Rename makes name the current name of the volume to which it already leads; see AddAlias. The volume may have
// been removed.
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

func (st *Store) forgetUnusedName(own string) {
	delete(st.unusedNames, own)
	st.Journal.Put("name/"+own, nil)
}

// Aliases returns one list for each existing volume that has an alias: its own name, followed by its aliases.
func (st *Store) Aliases() (all [][]string) {
	for _, name := range sorted.Keys(st.aliases) {
		if v := st.aliases[name]; v.Aliases[0] == name {
			all = append(all, v.Names())
		}
	}
	return all
}

// LatestAlias returns the alias that the agent should store beside the volume's data, so that masters without this
// record can still learn the name. The result is empty if the volume has no valid alias.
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

// TakeAlias tries to rename the volume, and reports whether name leads to v afterwards. It changes nothing if name
// already leads to v, if name leads to another volume with data, or if v already has MaxAliases aliases.
func (v *Volume) TakeAlias(name string) bool {
	if other := v.store.Lookup(name); other != v && !other.HasData() && len(v.Aliases) < MaxAliases {
		v.AddAlias(name)
		v.store.Rename(name)
	}
	return v.HasName(name)
}

// AddAlias makes name lead to the volume, without making it the current name. If name leads to another volume, the
// caller must have checked that this volume contains no data: AddAlias deletes its record, and its users get v
// instead.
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

// keepAliases preserves the aliases of a volume whose record is being deleted, as unused aliases.
func (st *Store) keepAliases(v *Volume) {
	for _, alias := range v.Aliases {
		st.RecallAlias(alias, v.Name, alias == v.Mounted)
	}
}

// RecallAlias makes alias lead to the own name again, for example when a new cluster learns of a rename from
// snapshots. If latest is set, the recalled alias also becomes the current name.
//
// It changes nothing if the alias is already in use, if own is itself an alias, or if the volume has MaxAliases
// aliases. It also ignores the names of anonymous volumes, because an agent creates these under the replica's name.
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

// DropUnusedAliases deletes each alias of a removed volume for which selected returns true, and returns the deleted
// aliases. If a removed volume thereby loses its current name, its own name becomes current again.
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
