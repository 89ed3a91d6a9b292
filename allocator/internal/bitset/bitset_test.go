package bitset

import (
	"testing"

	"pgregory.net/rapid"
)

// TestAgainstMap checks that a Set agrees with a map after random additions and removals.
func TestAgainstMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s, toRemove Set
		model := map[int32]bool{}
		for _, i := range rapid.SliceOf(rapid.Int32Range(0, 200)).Draw(t, "in") {
			s.Add(i)
			model[i] = true
		}
		for _, i := range rapid.SliceOf(rapid.Int32Range(0, 300)).Draw(t, "out") {
			// Remove even numbers one by one, and odd numbers together with RemoveAll.
			if i%2 == 0 {
				s.Remove(i)
			} else {
				toRemove.Add(i)
			}
			delete(model, i)
		}
		s.RemoveAll(toRemove)
		if s.Len() != len(model) || s.IsEmpty() != (len(model) == 0) {
			t.Fatalf("Len = %d, IsEmpty = %t, want length %d", s.Len(), s.IsEmpty(), len(model))
		}
		// Like the removals, the lookups go beyond the largest added number, and so past the end of
		// the bitmap.
		for i := range int32(400) {
			if s.Has(i) != model[i] {
				t.Fatalf("Has(%d) = %t, but the map disagrees", i, s.Has(i))
			}
		}
	})
}
