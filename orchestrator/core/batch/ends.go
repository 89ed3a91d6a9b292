package batch

import (
	"fmt"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/queue"
)

// elements looks up the elements of an array or a gang, until the queue changes. A single job that has ended counts as index 0.
type elements struct {
	whole   *api.OneOff
	members *members     // nil if the array has ended
	table   *queue.Table // nil if ends has the ends
	reader  *queue.Reader
	ends    queue.Ends
}

// elementsOf returns the elements of the array with an ID. ok is false if it has ended and has no summary.
func (q *Queue) elementsOf(id string) (all elements, ok bool) {
	if a := q.arrays[id]; a != nil {
		all = elements{whole: &a.Shown, members: q.members[id], table: a.Table, ends: a.Ends}
	} else if s := q.Summaries.Get(id); s != nil {
		all = elements{whole: &s.Shown, table: s.Table, ends: s.Ends}
	}
	if all.table != nil {
		all.reader = all.table.Reader()
	}
	return all, all.whole != nil
}

// job returns the job of an element, or the first one of its range. It returns nil if the element has ended.
func (all *elements) job(index int) *job {
	if all.members != nil && all.members.jobs[index] != nil {
		return all.members.jobs[index]
	}
	return all.members.firstFor(index)
}

// end returns how an element has ended.
func (all *elements) end(index int) queue.End {
	if all.table != nil {
		return all.reader.End(index)
	}
	return all.ends.Of(&all.whole.Array, index)
}

// listFailed sets the field Failed of an array with a queue.Table, which does not store it.
func (q *Queue) listFailed(a *queue.Array) {
	all, _ := q.elementsOf(a.Shown.ID)
	counts := &a.Shown.Array
	counts.Failed = nil
	for i := range counts.All().All() {
		if len(counts.Failed) == min(counts.FailedCount, api.MaxListed) {
			break
		}
		if all.job(i) == nil && all.end(i).State != api.OneOffFinished {
			counts.Failed = append(counts.Failed, i)
		}
	}
}

// Ends returns how the elements of a known array or gang have ended, beginning at the index from. Whole has no Team.
//
// Errors: errs.Invalid for a single job; errs.NotFound if the array has lost its summary.
func (q *Queue) Ends(id string, from int) (api.ArrayEnds, error) {
	out := api.ArrayEnds{Ends: []api.ElementEnds{}}
	out.Whole, _ = q.Get(id)
	all, known := q.elementsOf(id)
	if out.Whole.Array.Count == 0 {
		return out, fmt.Errorf("%s is neither an array nor a gang; `mezzo queue %[1]s` shows it: %w", id, errs.Invalid)
	} else if !known {
		return out, fmt.Errorf("the team has forgotten the elements of %s; `mezzo ps -a` may still list their tasks: %w", id, errs.NotFound)
	}
	type key struct {
		state, reason, agent, framework string
		exitCode, retried               int
		exited                          bool
	}
	groups, left := map[key]int{}, api.MaxEndsShown
	for i := range out.Whole.Array.All().From(from).All() {
		if left == 0 {
			out.Next = i
			break
		}
		left--
		if o := all.job(i); o != nil && o.OneOff.Launched {
			out.Running.Add(i)
			continue
		} else if o != nil {
			out.Waiting.Add(i)
			continue
		}
		e := all.end(i)
		k := key{state: e.State, reason: e.Reason, agent: e.AgentID, framework: e.FrameworkID, retried: e.Retried, exited: e.ExitCode != nil}
		if k.exited {
			k.exitCode = *e.ExitCode
		}
		if _, known := groups[k]; !known {
			groups[k] = len(out.Ends)
			out.Ends = append(out.Ends, api.ElementEnds{
				State: e.State, Reason: e.Reason, ExitCode: e.ExitCode, Retried: e.Retried, AgentID: e.AgentID, Host: e.Host,
				FrameworkID: e.FrameworkID,
			})
		}
		out.Ends[groups[k]].Indexes.Add(i)
	}
	return out, nil
}

// rowsOf returns the sorted indexes of the elements that List shows. If there are too many, it takes the first element of each range,
// some that are jobs, some that have failed, and then the lowest.
func (q *Queue) rowsOf(whole *api.OneOff) []int {
	const share = api.MaxQueueShown * 2 / 5
	rows := map[int]bool{}
	take := func(indexes []int) {
		for _, i := range indexes[:min(len(indexes), share)] {
			rows[i] = true
		}
	}
	if m := q.members[whole.ID]; m != nil {
		for _, o := range m.firsts {
			rows[o.index()] = true
		}
		take(sorted.Keys(m.jobs))
	}
	take(whole.Array.Failed)
	for i := range whole.Array.All().All() {
		if len(rows) >= api.MaxQueueShown {
			break
		}
		rows[i] = true
	}
	return sorted.Keys(rows)
}

// explainFollowers copies to the rows of followers why their first element waits. rows are those of one array.
func (q *Queue) explainFollowers(rows []api.OneOff) {
	var first *api.OneOff
	for i := range rows {
		row := &rows[i]
		o, index := q.firstFor(row.ID)
		if o == nil {
			continue
		}
		if first == nil || first.ID != o.Name {
			first = &rows[slices.IndexFunc(rows, func(other api.OneOff) bool { return other.ID == o.Name })]
		}
		indexes := o.waitingRange().Indexes
		row.Place = first.Place + 1 + indexes.Below(index) - indexes.Below(o.index()+1)
		row.WaitsFor, row.WaitReason, row.Hint = first.WaitsFor, first.WaitReason, first.Hint
	}
}
