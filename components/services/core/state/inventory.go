package state

import (
	"slices"

	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// Inventory has the copies of the team's volumes that agents have reported. It is not stored, and may be older than the records.
// The zero value is empty.
type Inventory struct {
	byAgent map[string][]Copy // no list is empty
	byName  map[string][]Copy // by the name of the volume; sorted by agent and name
	// anonymous has the keys of byName that are names of anonymous volumes.
	anonymous anonymousIndex
	// dropped has the copies that are known to be gone, until a report of their agent lacks them.
	dropped map[string][]Copy
}

// Copy is a directory on an agent.
type Copy struct {
	volumes.Copy
	At volumes.Place
}

// Retained reports whether the copy is set aside, so that no task can mount it.
func (c Copy) Retained() bool {
	_, _, retained := volumes.ParseAside(c.Name)
	return retained
}

// Volume returns the name of the volume that it is a copy of.
func (c Copy) Volume() string {
	name, _, _ := volumes.ParseAside(c.Name)
	return name
}

func (c Copy) is(other Copy) bool { return c.Name == other.Name && c.Data == other.Data }

// Set replaces what an agent holds. It also replaces what the same disk has reported under an earlier ID.
func (x *Inventory) Set(at volumes.Place, reported []volumes.Copy) {
	for _, id := range sorted.Keys(x.byAgent) {
		if x.byAgent[id][0].At.Is(at) {
			x.remove(id)
		}
	}
	dropped := x.dropped[at.Agent]
	delete(x.dropped, at.Agent)
	var all []Copy
	for _, one := range reported {
		if c := (Copy{one, at}); slices.ContainsFunc(dropped, c.is) {
			x.dropped[at.Agent] = append(x.dropped[at.Agent], c)
		} else {
			all = append(all, c)
		}
	}
	x.add(at.Agent, all)
}

// Drop records that an agent no longer has a copy, although a report that is under way may still list it.
func (x *Inventory) Drop(at volumes.Place, name string) {
	volume, _, _ := volumes.ParseAside(name)
	i := slices.IndexFunc(x.byName[volume], func(c Copy) bool { return c.Name == name && c.At.Is(at) })
	if i < 0 {
		return
	}
	c := x.byName[volume][i]
	rest := slices.DeleteFunc(slices.Clone(x.byAgent[c.At.Agent]), c.is)
	x.remove(c.At.Agent)
	x.add(c.At.Agent, rest)
	x.dropped[c.At.Agent] = append(x.dropped[c.At.Agent], c)
}

func (x *Inventory) add(agent string, all []Copy) {
	if len(all) == 0 {
		return
	}
	if x.byAgent == nil {
		x.byAgent, x.byName, x.dropped = map[string][]Copy{}, map[string][]Copy{}, map[string][]Copy{}
		x.anonymous = anonymousIndex{}
	}
	x.byAgent[agent] = all
	for _, c := range all {
		x.anonymous.add(c.Volume())
		list := x.byName[c.Volume()]
		later := slices.IndexFunc(list, func(other Copy) bool { return other.At.Agent > agent })
		if later < 0 {
			later = len(list)
		}
		x.byName[c.Volume()] = slices.Insert(slices.Clip(list), later, c)
	}
}

func (x *Inventory) remove(agent string) {
	for _, c := range x.byAgent[agent] {
		rest := slices.DeleteFunc(slices.Clone(x.byName[c.Volume()]), func(other Copy) bool { return other.At.Agent == agent })
		if x.byName[c.Volume()] = rest; len(rest) == 0 {
			delete(x.byName, c.Volume())
			x.anonymous.remove(c.Volume())
		}
	}
	delete(x.byAgent, agent)
}

// Of returns all copies that have the name of a volume. The caller must not change the result.
func (x *Inventory) Of(volume string) []Copy { return x.byName[volume] }

// Names returns the names of the volumes that have a copy, sorted.
func (x *Inventory) Names() []string { return sorted.Keys(x.byName) }

// Anonymous returns the names of a service's anonymous volumes that have a copy, by replica. The caller must not change the result.
func (x *Inventory) Anonymous(stem string) map[int][]string { return x.anonymous[stem] }

// Live returns the copy on a disk that a task would mount under a name.
func (x *Inventory) Live(volume string, at volumes.Place) (Copy, bool) {
	for _, c := range x.byName[volume] {
		if c.Name == volume && at.Is(c.At) {
			return c, true
		}
	}
	return Copy{}, false
}
