package fair

import (
	"cmp"
	"slices"
	"sort"

	"mezzo/api/mesos/resources"
)

// Run is a number of equal jobs that wait one behind the other, such as the rest of an array.
type Run struct {
	Member Member
	Count  int                  // at least 1
	Needs  resources.Quantities // of each job
}

// Forecast is the order in which waiting jobs would start if all of them fitted, and no task ended meanwhile. Its cost does not
// depend on the counts of the runs.
type Forecast struct {
	total   resources.Quantities
	members [][]*forecastRun // the runs of each member, the oldest first; an earlier member wins a tie
	runs    []forecastRun    // in the order of NewForecast's argument
}

type forecastRun struct {
	Run
	member int                  // the index in Forecast.members
	before int                  // how many of the member's jobs come before the run
	held   resources.Quantities // what the member holds when the run's first job is next
	share  float64              // of held
}

// NewForecast returns the forecast for runs, which must be sorted by age.
func (l *Ledger) NewForecast(runs []Run, total resources.Quantities) *Forecast {
	var members []Member
	index := map[Member]int{}
	for _, r := range runs {
		if _, known := index[r.Member]; !known {
			index[r.Member] = 0
			members = append(members, r.Member)
		}
	}
	slices.SortStableFunc(members, func(a, b Member) int { return cmp.Compare(l.accounts[a].turn, l.accounts[b].turn) })
	for i, m := range members {
		index[m] = i
	}
	f := &Forecast{total: total, members: make([][]*forecastRun, len(members)), runs: make([]forecastRun, len(runs))}
	for i, r := range runs {
		next := forecastRun{Run: r, member: index[r.Member], held: l.Held(r.Member)}
		if own := f.members[next.member]; len(own) > 0 {
			last := own[len(own)-1]
			next.before, next.held = last.before+last.Count, last.heldAfter(last.Count)
		}
		next.share = Share(next.held, total)
		f.runs[i] = next
		f.members[next.member] = append(f.members[next.member], &f.runs[i])
	}
	return f
}

// heldAfter returns what the member holds once n jobs of the run have started.
func (r *forecastRun) heldAfter(n int) resources.Quantities {
	needs := slices.Clone(r.Needs)
	for i := range needs {
		needs[i].Amount = min(needs[i].Amount, resources.MaxScalar/resources.Scalar(max(n, 1))) * resources.Scalar(n)
	}
	return r.held.Add(needs)
}

// Order returns the indexes of the runs, in the order in which their first jobs start.
func (f *Forecast) Order() []int {
	order := make([]int, len(f.runs))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int {
		a, b := &f.runs[i], &f.runs[j]
		return cmp.Or(cmp.Compare(a.share, b.share), cmp.Compare(a.member, b.member), cmp.Compare(i, j))
	})
	return order
}

// Ahead returns how many jobs start before the first job of the run with an index.
func (f *Forecast) Ahead(index int) int {
	run := &f.runs[index]
	ahead := run.before
	for member, runs := range f.members {
		if member == run.member {
			continue
		}
		isLater := func(share float64) bool { return share > run.share || share == run.share && member > run.member }
		if n := sort.Search(len(runs), func(i int) bool { return isLater(runs[i].share) }); n > 0 {
			last := runs[n-1]
			ahead += last.before + sort.Search(last.Count, func(i int) bool { return isLater(Share(last.heldAfter(i), f.total)) })
		}
	}
	return ahead
}
