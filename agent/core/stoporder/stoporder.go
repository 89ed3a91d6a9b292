// Package stoporder decides when each task of a machine that shuts down gets its stop signal.
//
// A task waits for the tasks of its project that depend on it, so that an application can finish its work with its database:
//
//	web ─▶ db        web  ███ stops ███
//	                 db   ─── serves ──███████ stops ███████
//
// A task with data also waits for those that have none and name no dependencies, unless it depends on them. That is because many
// Compose files leave out depends_on.
//
// Slow dependents must not use up a database's time. So a task waits only until its grace period just fits into the limit. It
// waits for half of the limit in any case, or else a long grace period would end all order.
//
//mezzo:pure package
package stoporder

import (
	"slices"
	"time"
)

// Task is a task of one project that has not ended.
type Task struct {
	Service   string
	DependsOn []string // the services that it needs, also through others
	HasData   bool     // it writes to a volume
	Grace     time.Duration
	Stopping  bool // it has had its turn
}

// LatestTurn returns how long after the start of the shutdown a task stops, even if others still need it.
func (t Task) LatestTurn(limit time.Duration) time.Duration { return max(limit-t.Grace, limit/2) }

// Due returns the indexes of the tasks of one project whose turn has come. elapsed counts from the start of the shutdown.
func Due(tasks []Task, elapsed, limit time.Duration) (due []int) {
	needed := map[string]bool{}
	undeclared := map[string]bool{} // the services that may need any data
	for _, t := range tasks {
		for _, name := range t.DependsOn {
			needed[name] = true
		}
		if len(t.DependsOn) == 0 && !t.HasData {
			undeclared[t.Service] = true
		}
	}
	var waiting []int
	for i, t := range tasks {
		switch {
		case t.Stopping:
		case elapsed < t.LatestTurn(limit) && (needed[t.Service] || t.HasData && hasOther(undeclared, t.DependsOn)):
			waiting = append(waiting, i)
		default:
			due = append(due, i)
		}
	}
	if len(waiting) < len(tasks) {
		return due
	}
	// All wait. What a file declares then goes before what an undeclared service may need.
	if first := slices.DeleteFunc(slices.Clone(waiting), func(i int) bool { return needed[tasks[i].Service] }); len(first) > 0 {
		return first
	}
	return waiting // Tasks from different versions of a file can form a cycle.
}

// hasOther reports whether a set has a name that a list lacks.
func hasOther(set map[string]bool, list []string) bool {
	for name := range set { // The order does not matter.
		if !slices.Contains(list, name) {
			return true
		}
	}
	return false
}
