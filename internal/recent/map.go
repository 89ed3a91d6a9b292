package recent

import (
	"container/list"
	"iter"
)

// Map is a map with a bounded number of entries. When it is full, Put evicts the entry that was
// stored longest ago; lookups don't affect the order. The master uses it for completed frameworks
// and unreachable agents, for example. Put, Get and Remove take constant time. Create one with NewMap.
type Map[K comparable, V any] struct {
	limit int
	order list.List           // of *Entry[K, V], the oldest first
	byKey map[K]*list.Element // the elements of order
}

// Entry is a key with its value.
type Entry[K comparable, V any] struct {
	Key   K
	Value V
}

// NewMap returns an empty Map with the given limit on the number of entries.
func NewMap[K comparable, V any](limit int) *Map[K, V] {
	return &Map[K, V]{limit: limit, byKey: map[K]*list.Element{}}
}

// Len returns the number of values.
func (m *Map[K, V]) Len() int { return len(m.byKey) }

// Put stores v under k as the newest entry, replacing any existing entry for k. If that exceeds the
// limit, it evicts and returns the oldest entry; otherwise it returns nil. With a limit of 0, the
// new entry itself is evicted.
func (m *Map[K, V]) Put(k K, v V) (evicted *Entry[K, V]) {
	m.Remove(k)
	m.byKey[k] = m.order.PushBack(&Entry[K, V]{k, v})
	if m.Len() <= m.limit {
		return nil
	}
	evicted = m.entry(m.order.Front())
	m.Remove(evicted.Key)
	return evicted
}

// Get returns the value of k, and whether there is one.
func (m *Map[K, V]) Get(k K) (v V, ok bool) {
	if e := m.byKey[k]; e != nil {
		return m.entry(e).Value, true
	}
	return v, false
}

// Has reports whether k has a value.
func (m *Map[K, V]) Has(k K) bool { return m.byKey[k] != nil }

// Remove removes the value of k, if there is one.
func (m *Map[K, V]) Remove(k K) {
	if e := m.byKey[k]; e != nil {
		delete(m.byKey, k)
		m.order.Remove(e)
	}
}

// Oldest returns the key that was added first; the Map must not be empty.
func (m *Map[K, V]) Oldest() K { return m.entry(m.order.Front()).Key }

// All iterates over the entries, the oldest first. The Map must not change meanwhile.
func (m *Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for e := m.order.Front(); e != nil; e = e.Next() {
			if entry := m.entry(e); !yield(entry.Key, entry.Value) {
				return
			}
		}
	}
}

// Latest returns the keys of the newest n entries, the oldest first. It does not visit the others.
func (m *Map[K, V]) Latest(n int) []K {
	keys := make([]K, min(n, m.Len()))
	for i, e := len(keys)-1, m.order.Back(); i >= 0; i, e = i-1, e.Prev() {
		keys[i] = m.entry(e).Key
	}
	return keys
}

func (*Map[K, V]) entry(e *list.Element) *Entry[K, V] { return e.Value.(*Entry[K, V]) }
