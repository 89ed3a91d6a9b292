package snapshots

import (
	"slices"

	"mezzo/api/mezzo/volumes"
)

// convert brings a catalog of an earlier release into today's form, after all records are loaded. Release 0.1.0 has stored no sequence
// numbers, so its snapshots, and those that it has begun to take, are numbered in the order of their times.
func (cat *catalog) convert() {
	slices.SortStableFunc(cat.entries, func(x, y *entry) int { return x.Taken.Compare(y.Taken) })
	var last int64
	for _, e := range cat.entries {
		if e.Sequence == 0 {
			e.Sequence = max(last+1, e.Taken.UnixMicro())
		}
		last = max(last, e.Sequence)
	}
	if s := cat.step; s != nil && s.Step.Take != nil && len(s.Step.Take.Descents) == 0 {
		first := volumes.Descent{Sequence: max(last+1, s.Started.UnixMicro())}
		s.Step.Take.Descents = slices.Repeat([]volumes.Descent{first}, len(s.Step.Repositories()))
	}
}
