package minheap

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestAgainstSorted checks that a Heap agrees with a sorted slice under random Push, Pop and Filter
// calls.
func TestAgainstSorted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := New(func(a, b *int) bool { return *a < *b })
		var want []int
		t.Repeat(map[string]func(*rapid.T){
			"push": func(t *rapid.T) {
				v := rapid.IntRange(0, 20).Draw(t, "v")
				h.Push(v)
				want = append(want, v)
				slices.Sort(want)
			},
			"pop": func(t *rapid.T) {
				if len(want) == 0 {
					t.Skip()
				}
				if got := h.Pop(); got != want[0] {
					t.Fatalf("popped %d, want %d", got, want[0])
				}
				want = want[1:]
			},
			"filter": func(t *rapid.T) {
				divisor := rapid.IntRange(2, 5).Draw(t, "divisor")
				h.Filter(func(v *int) bool { return *v%divisor != 0 })
				want = slices.DeleteFunc(want, func(v int) bool { return v%divisor == 0 })
			},
			"": func(t *rapid.T) { // rapid runs this check after every action
				if h.Len() != len(want) || len(h.All()) != len(want) {
					t.Fatalf("has %d values, want %d", h.Len(), len(want))
				}
				m := h.Min()
				if wantNil := len(want) == 0; (m == nil) != wantNil {
					t.Fatalf("Min = %v with %d values, want nil exactly if there are none", m, len(want))
				}
				if m != nil && *m != want[0] {
					t.Fatalf("Min = %v, want the first of %v", *m, want)
				}
			},
		})
	})
}
