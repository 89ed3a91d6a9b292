package slots

import (
	"testing"

	"pgregory.net/rapid"
)

// TestAgainstMap checks that each value stays at the slot number that Add returned, that no number
// is assigned while in use, and that freed numbers are reused. It applies random operations to both
// a Slots and a map.
func TestAgainstMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s Slots[string]
		model := map[int32]string{}
		peak := 0 // the largest number of values stored at once
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			v := rapid.StringN(1, 3, -1).Draw(t, "value") // never "", the value of a free slot
			switch op := rapid.SampledFrom([]string{"add", "add", "set", "remove", "remove"}).Draw(t, "op"); {
			case op == "add" || len(model) == 0:
				i := s.Add(v)
				if _, taken := model[i]; taken {
					t.Fatalf("Add returned %d, which is in use", i)
				}
				model[i] = v
			default:
				// Pick a number that is in use. All also returns the free slots, so skip those.
				var numbers []int32
				for i := range s.All() {
					if _, ok := model[int32(i)]; ok {
						numbers = append(numbers, int32(i))
					}
				}
				i := rapid.SampledFrom(numbers).Draw(t, "number")
				if op == "set" {
					s.Set(i, v)
					model[i] = v
				} else {
					s.Remove(i)
					delete(model, i)
				}
			}
			peak = max(peak, len(model))
			// A free slot holds "", which is also what model returns for a missing key.
			for i, v := range s.All() {
				if v != model[int32(i)] || s.At(int32(i)) != v {
					t.Fatalf("slot %d is %q, want %q", i, v, model[int32(i)])
				}
			}
			if len(s.All()) > peak {
				t.Fatalf("%d slots allocated, but at most %d were ever in use", len(s.All()), peak)
			}
		}
	})
}
