package tenant

import (
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/btree"

	"mezzo/orchestrator/eventlog"
)

// eventIndex orders the keys of a team's stored events, so that storing an event visits only the events that it pushes out. The
// zero value is empty.
type eventIndex struct {
	all    btree.Set[string]   // the oldest first
	groups map[string][]string // the same keys by groupOf, sorted; no list is empty
}

// groupOf returns the part KIND/PROJECT of an event's key.
func groupOf(key string) string {
	_, group, _ := strings.Cut(key, "/")
	return group
}

func (x *eventIndex) add(key string) {
	if x.groups == nil {
		x.groups = map[string][]string{}
	}
	x.all.Insert(key)
	group := groupOf(key)
	i, _ := slices.BinarySearch(x.groups[group], key)
	x.groups[group] = slices.Insert(x.groups[group], i, key)
}

func (x *eventIndex) remove(key string) {
	x.all.Delete(key)
	group := groupOf(key)
	if i, found := slices.BinarySearch(x.groups[group], key); found {
		x.groups[group] = slices.Delete(x.groups[group], i, i+1)
	}
	if len(x.groups[group]) == 0 {
		delete(x.groups, group)
	}
}

// lastNumber returns the number of the newest event, or 0 if there is none.
func (x *eventIndex) lastNumber() uint64 {
	key, _ := x.all.Max()
	text, _, _ := strings.Cut(key, "/")
	number, _ := strconv.ParseUint(text, 16, 64) // eventRecords has written it
	return number
}

// excessWith returns the keys that exceed eventlog.MaxOfKind or maxEventsOfTeam once some newer keys are added. The result may
// include some of those. It changes nothing.
func (x *eventIndex) excessWith(added []string) map[string]bool {
	excess, byGroup := map[string]bool{}, map[string][]string{}
	for _, key := range added {
		byGroup[groupOf(key)] = append(byGroup[groupOf(key)], key)
	}
	for group, newer := range byGroup {
		stored := x.groups[group]
		for i := range len(stored) + len(newer) - eventlog.MaxOfKind {
			if i < len(stored) {
				excess[stored[i]] = true
			} else {
				excess[newer[i-len(stored)]] = true
			}
		}
	}
	dropIfTooMany := func(key string) bool {
		tooMany := x.all.Len()+len(added)-len(excess) > maxEventsOfTeam
		if tooMany {
			excess[key] = true
		}
		return tooMany
	}
	x.all.Scan(dropIfTooMany)
	for _, key := range added {
		dropIfTooMany(key)
	}
	return excess
}
