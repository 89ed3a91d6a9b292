package recent

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestMap checks the contents, order and evictions of a Map against a slice, under random Put and
// Remove calls.
func TestMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(0, 4).Draw(t, "limit")
		// want holds the expected entries, the oldest first. The step number n serves as the value.
		m, want := NewMap[int, int](limit), []Entry[int, int]{}
		for n := range rapid.IntRange(1, 50).Draw(t, "steps") {
			k := rapid.IntRange(0, 6).Draw(t, "key")
			// Both Remove and Put drop an existing entry for k.
			want = slices.DeleteFunc(want, func(e Entry[int, int]) bool { return e.Key == k })
			if rapid.IntRange(0, 3).Draw(t, "remove") == 0 {
				m.Remove(k)
			} else {
				removed := m.Put(k, n)
				want = append(want, Entry[int, int]{k, n})
				// Put must evict exactly when the limit is exceeded, and must evict the oldest
				// entry.
				evicted, overLimit := removed != nil, len(want) > limit
				if evicted != overLimit || evicted && *removed != want[0] {
					t.Fatalf("Put evicted %v; entries before eviction: %v", removed, want)
				}
				want = want[max(0, len(want)-limit):]
			}
			got := []Entry[int, int]{}
			for k, v := range m.All() {
				got = append(got, Entry[int, int]{k, v})
			}
			// Has must agree with Get. If k is present, this step has put it.
			if v, ok := m.Get(k); m.Has(k) != ok || ok && v != n {
				t.Fatalf("step %d: Get(%d) = %d, %t and Has = %t", n, k, v, ok, m.Has(k))
			}
			if !slices.Equal(got, want) || m.Len() != len(want) {
				t.Fatalf("entries = %v, want %v", got, want)
			}
		}
	})
}

// BenchmarkRemove removes an entry of a full Map and puts it back. The time must not grow with the
// size, because the master does this for each agent that returns from a partition.
func BenchmarkRemove(b *testing.B) {
	for _, size := range []int{1000, 100_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			m := NewMap[int, int](size)
			for k := range size {
				m.Put(k, k)
			}
			for b.Loop() {
				k := m.Oldest()
				m.Remove(k)
				m.Put(k, k)
			}
		})
	}
}
