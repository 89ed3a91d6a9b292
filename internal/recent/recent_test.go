package recent

import (
	"testing"

	"pgregory.net/rapid"
)

// TestMemory checks that Over always picks the largest owner, and that evicting from it keeps the
// total within the limit. It adds and removes random records, and recomputes the sums from a list of
// record sizes per owner.
func TestMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const limit = 100
		m := New[int](limit)
		owners, lists := make([]*Account[int], 5), make([][]int, 5)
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
			m.Add(owners[i], -lists[i][0])
			lists[i] = lists[i][1:]
		}
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			i := rapid.IntRange(0, len(owners)-1).Draw(t, "owner")
			if rapid.IntRange(0, 3).Draw(t, "forget") == 0 && len(lists[i]) > 0 {
				evictOldest(i)
				continue
			}
			size := rapid.IntRange(1, 60).Draw(t, "size")
			lists[i] = append(lists[i], size)
			m.Add(owners[i], size)
			for o := m.NextToEvict(); o != nil; o = m.NextToEvict() {
				for _, list := range lists {
					if sum(list) > sum(lists[o.Key]) {
						t.Fatalf("Over picked %v, which is not the largest of %v", lists[o.Key], lists)
					}
				}
				evictOldest(o.Key)
			}
			total := 0
			for i, list := range lists {
				if total += sum(list); sum(list) != owners[i].Bytes() {
					t.Fatalf("records %v: Bytes = %d, want their sum", list, owners[i].Bytes())
				}
			}
			if total > limit {
				t.Fatalf("records %v exceed the limit", lists)
			}
		}
	})
}
