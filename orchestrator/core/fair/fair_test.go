package fair

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"mezzo/api/mesos/resources"
)

func amounts(cpus, mem int) resources.Quantities {
	return resources.Quantities{{Name: "cpus", Amount: resources.Scalar(cpus)}, {Name: "mem", Amount: resources.Scalar(mem)}}
}

// The model starts one job at a time, for the member with the lowest rank.
func TestForecastAgreesWithTheRanks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l Ledger
		total, members := amounts(16, 64), []Member{{User: "ann"}, {User: "bob"}, {User: "eve"}}
		size := func() resources.Quantities {
			return amounts(rapid.IntRange(1, 4).Draw(t, "cpus"), rapid.IntRange(1, 16).Draw(t, "mem"))
		}
		for _, m := range rapid.Permutation(members).Draw(t, "turns") {
			l.Add(m, amounts(1, 1))
			l.End(m, amounts(1, 1))
			if rapid.Bool().Draw(t, "holds") {
				l.Add(m, size())
			}
		}
		var runs []Run
		for range rapid.IntRange(1, 8).Draw(t, "runs") {
			runs = append(runs, Run{rapid.SampledFrom(members).Draw(t, "member"), rapid.IntRange(1, 9).Draw(t, "count"), size()})
		}
		f := l.NewForecast(runs, total)
		var order []int
		for started := 0; ; started++ {
			next := -1
			for i, r := range runs {
				if r.Count > 0 && (next < 0 || l.Rank(r.Member, total).Compare(l.Rank(runs[next].Member, total)) < 0) {
					next = i
				}
			}
			if next < 0 {
				break
			}
			if !slices.Contains(order, next) {
				order = append(order, next)
				if got := f.Ahead(next); got != started {
					t.Fatalf("run %d has %d jobs ahead, want %d", next, got, started)
				}
			}
			runs[next].Count--
			l.Add(runs[next].Member, runs[next].Needs)
		}
		if got := f.Order(); !slices.Equal(got, order) {
			t.Fatalf("got the order %v, want %v", got, order)
		}
	})
}
