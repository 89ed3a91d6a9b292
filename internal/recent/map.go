package recent

import (
	"iter"
	"slices"
)

// Map is a map with a bounded number of entries. When it is full, Put evicts the entry that was
// stored longest ago; lookups don't affect the order. The master uses it for completed frameworks
// and unreachable agents, for example. Create one with NewMap.
type Map[K comparable, V any] struct {
	limit  int
	values map[K]V
	order  []K // the keys of values, the oldest first
}

// Entry is a key with its value.
type Entry[K comparable, V any] struct {
	Key   K
	Value V
}

// NewMap returns an empty Map with the given limit on the number of entries.
func NewMap[K comparable, V any](limit int) *Map[K, V] {
	return &Map[K, V]{limit: limit, values: map[K]V{}}
}

// Len returns the number of values.
func (m *Map[K, V]) Len() int { return len(m.order) }

// Put stores v under k as the newest entry, replacing any existing entry for k. If that exceeds the
// limit, it evicts and returns the oldest entry; otherwise it returns nil. With a limit of 0, the
// new entry itself is evicted.
func (m *Map[K, V]) Put(k K, v V) (evicted *Entry[K, V]) {
	m.Remove(k)
	m.values[k], m.order = v, append(m.order, k)
	if len(m.order) <= m.limit {
		return nil
	}
	oldest := m.order[0]
	evicted = &Entry[K, V]{oldest, m.values[oldest]}
	delete(m.values, oldest)
	m.order = m.order[1:]
	return evicted
}

// Get returns the value of k, and whether there is one.
func (m *Map[K, V]) Get(k K) (V, bool) {
	v, ok := m.values[k]
	return v, ok
}

// Has reports whether k has a value.
func (m *Map[K, V]) Has(k K) bool {
	_, ok := m.values[k]
	return ok
}

// Remove removes the value of k, if there is one.
func (m *Map[K, V]) Remove(k K) {
	if _, ok := m.values[k]; ok {
		delete(m.values, k)
		m.order = slices.DeleteFunc(m.order, func(o K) bool { return o == k })
	}
}

// Oldest returns the key that was added first; the Map must not be empty.
func (m *Map[K, V]) Oldest() K { return m.order[0] }

// All iterates over the entries, the oldest first. The Map must not change meanwhile.
func (m *Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, k := range m.order {
			if !yield(k, m.values[k]) {
				return
			}
		}
	}
}
