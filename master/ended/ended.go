// Package ended remembers the IDs of agents and frameworks whose tasks the masters have declared ended without hearing that from the
// agent. Such an agent may return with those tasks, long after the masters have forgotten everything else about them. The master then
// has the agent kill them. See docs/design/failure-detection.md#tasks-that-were-declared-gone.
//
//mezzo:pure package
package ended

import (
	"cmp"
	"slices"

	pb "mezzo/api/wire/registry"
	"mezzo/internal/recent"
	"mezzo/master/registry"
)

// MaxFrameworks limits the list of frameworks.
const MaxFrameworks = 10_000

// List has the latest IDs of one kind. No ID expires by age.
type List struct {
	kind    registry.EndedKind
	numbers *recent.Map[string, uint64] // by ID; see pb.Ended
	last    uint64                      // the highest of numbers
	changes []registry.Change
}

// New returns a list of at most limit IDs, with those that earlier masters have stored.
func New(kind registry.EndedKind, limit int, stored *registry.State) *List {
	l := &List{kind: kind, numbers: recent.NewMap[string, uint64](limit)}
	byNumber := func(a, b *pb.Ended) int { return cmp.Compare(a.GetNumber(), b.GetNumber()) }
	for _, e := range slices.SortedFunc(slices.Values(stored.Ended[kind]), byNumber) {
		l.last = e.GetNumber()
		l.put(string(e.GetId()))
	}
	return l
}

// Has reports whether the list has an ID.
func (l *List) Has(id string) bool { return l.numbers.Has(id) }

// Add adds an ID, and drops the oldest one if the list is full.
func (l *List) Add(id string) {
	if !l.Has(id) {
		l.last++
		l.changes = append(l.changes, registry.Ended(l.kind, id, l.last))
		l.put(id)
	}
}

func (l *List) put(id string) {
	if evicted := l.numbers.Put(id, l.last); evicted != nil {
		removal := registry.Ended(l.kind, evicted.Key, 0)
		l.changes = append(slices.DeleteFunc(l.changes, func(c registry.Change) bool { return c.Name == removal.Name }), removal)
	}
}

// TakeChanges returns the records that have changed since the last call, for the registry.
func (l *List) TakeChanges() (changes []registry.Change) {
	changes, l.changes = l.changes, nil
	return changes
}

// Records returns the records of all IDs.
func (l *List) Records() (all []registry.Change) {
	for id, number := range l.numbers.All() {
		all = append(all, registry.Ended(l.kind, id, number))
	}
	return all
}
