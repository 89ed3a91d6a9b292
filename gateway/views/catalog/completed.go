package catalog

import (
	"iter"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/gateway/views/series"
)

// completedRows summarizes the rows of a framework's completed tasks. They rarely change, and a master remembers tens of
// thousands, so an update takes them from here instead of visiting each.
type completedRows struct {
	rows     []*task           // a part of framework.tasks
	byAgent  []rowsOfAgent     // the same rows
	kinds    map[kindOfRow]int // how many of the rows are of each kind
	sums     map[*account]*sum // over the rows; nil until sumUp has run
	troubled []*task           // those that may need attention

	// sums and troubled hold from the second summed until the second expires, when the end of a task becomes an hour old. coarse is
	// whether the histories had more than the finest step then.
	summed, expires float64
	coarse          bool
}

type rowsOfAgent struct {
	id    ids.AgentID
	agent *agent // that of the rows; nil until link has found it
	rows  []*task
}

// kindOfRow has what decides whether a list counts a completed task, and under which states, unless the query filtersEachTask.
type kindOfRow struct {
	account *account
	filters uint32 // the result of task.filters
}

func newCompletedRows(rows []*task) completedRows {
	done, at := completedRows{rows: rows, kinds: map[kindOfRow]int{}}, map[ids.AgentID]int{}
	for _, t := range rows {
		done.kinds[kindOfRow{t.account, t.filters()}]++
		i, known := at[t.src.Agent]
		if !known {
			i = len(done.byAgent)
			at[t.src.Agent] = i
			done.byAgent = append(done.byAgent, rowsOfAgent{id: t.src.Agent})
		}
		done.byAgent[i].rows = append(done.byAgent[i].rows, t)
	}
	return done
}

// hasAny reports whether a row has one of a set of states, which is like the result of task.filters.
func (done *completedRows) hasAny(states uint32) bool {
	for kind := range done.kinds {
		if kind.filters&states != 0 {
			return true
		}
	}
	return false
}

// link adds the rows to the lists of their agents.
func (done *completedRows) link(agents map[ids.AgentID]*agent) {
	for i := range done.byAgent {
		group := &done.byAgent[i]
		a := agents[group.id]
		if a == nil {
			continue
		}
		if group.agent != a {
			group.agent = a
			for _, t := range group.rows {
				t.agent = a
			}
		}
		a.tasks = append(a.tasks, group.rows...)
	}
}

// sumUp brings sums and troubled up to date. step is the result of stepFor.
func (done *completedRows) sumUp(now time.Time, step time.Duration) {
	second, coarse := float64(now.Unix()), step > finestStep
	if isFresh := second >= done.summed && second < done.expires; isFresh && coarse == done.coarse {
		return
	}
	done.sums, done.troubled = map[*account]*sum{}, nil
	done.summed, done.expires, done.coarse = second, second+series.Span.Seconds(), coarse
	for _, t := range done.rows {
		if done.sums[t.account] == nil {
			done.sums[t.account] = &sum{}
		}
		t.expirePreemption(now)
		done.sums[t.account].addTask(t)
		t.record(now, step)
		if t.isTroubled(now) {
			done.troubled = append(done.troubled, t)
		}
		if hourOld := t.ended + series.Span.Seconds(); hourOld >= second {
			done.expires = min(done.expires, hourOld)
		}
	}
}

// currentRows yields the framework's rows without the completed ones.
func (f *framework) currentRows() iter.Seq[*task] {
	return func(yield func(*task) bool) {
		for _, part := range [...][]*task{f.tasks[:f.reported-len(f.completed.rows)], f.tasks[f.reported:]} {
			for _, t := range part {
				if !yield(t) {
					return
				}
			}
		}
	}
}
