package recent

import (
	"testing"

	"pgregory.net/rapid"
)

// TestBudget checks that NextToEvict always picks the owner whose records take the most bytes, and
// that evicting until it returns nil keeps the total within the limit. The test adds and removes
// random records, and recomputes the sums from each owner's list of record sizes.
func TestBudget(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const limit = 100
		budget := New[int](limit)
		owners, recordSizes := make([]*Account[int], 5), make([][]int, 5)
		for i := range owners {
			owners[i] = &Account[int]{Key: i}
		}
		sum := func(list []int) (n int) {
			for _, size := range list {
				n += size
			}
			return n
		}
		evictOldest := func(i int) {
			budget.Add(owners[i], -recordSizes[i][0])
			recordSizes[i] = recordSizes[i][1:]
		}
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			i := rapid.IntRange(0, len(owners)-1).Draw(t, "owner")
			// Some steps remove a record. The others add one, and then evict until the total fits.
			if rapid.IntRange(0, 3).Draw(t, "remove") == 0 && len(recordSizes[i]) > 0 {
				evictOldest(i)
				continue
			}
			size := rapid.IntRange(1, 60).Draw(t, "size")
			recordSizes[i] = append(recordSizes[i], size)
			budget.Add(owners[i], size)
			for o := budget.NextToEvict(); o != nil; o = budget.NextToEvict() {
				for _, list := range recordSizes {
					if sum(list) > sum(recordSizes[o.Key]) {
						t.Fatalf("NextToEvict picked %v, which is not the largest of %v", recordSizes[o.Key], recordSizes)
					}
				}
				evictOldest(o.Key)
			}
			total := 0
			for i, list := range recordSizes {
				total += sum(list)
				if sum(list) != owners[i].Bytes() {
					t.Fatalf("records %v: Bytes = %d, want their sum", list, owners[i].Bytes())
				}
			}
			if total > limit {
				t.Fatalf("records %v exceed the limit", recordSizes)
			}
		}
	})
}
