package space

// This file limits the snapshots and backups that other machines store on the agent. Their budget shrinks as tasks and volumes use or
// reserve the disk, so the copies give way long before a task lacks space.

import (
	"cmp"
	"maps"
	"slices"
)

// Budget returns how many bytes the stored copies may have: half of the space that would be spare without them. spare is the shared
// space above the floor of ForDefault, and is negative below it.
//
// For example, on a disk of 100 GiB with a headroom of 10 GiB, where tasks use or reserve 30 GiB, the budget is 30 GiB.
func Budget(stored, spare int64) int64 { return max(0, stored+spare) / 2 }

// Excess returns how many bytes each owner must delete, so that a quarter of the budget is left for the next snapshots. Owners that
// must delete nothing have no entry. The largest owners are cut down to one level, so a large owner never displaces a small one.
func Excess[Owner comparable](stored map[Owner]int64, budget int64) map[Owner]int64 {
	owners := slices.SortedFunc(maps.Keys(stored), func(a, b Owner) int { return cmp.Compare(stored[a], stored[b]) })
	excess, left := map[Owner]int64{}, budget/4*3
	for i, owner := range owners {
		allowed := min(stored[owner], left/int64(len(owners)-i))
		left -= allowed
		if stored[owner] > allowed {
			excess[owner] = stored[owner] - allowed
		}
	}
	return excess
}
