package catalog

import (
	"strings"

	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
)

// This file relates the problems of a service to its replicas.

// replicaCounts counts the tasks that each replica has in a group. Four replicas that end with their machine are no crash loop.
type replicaCounts map[replicaKey]int

// replicaKey names a replica in a group. The tasks of other frameworks have no slot, so all with one name count as one replica.
type replicaKey struct {
	groupKey
	slot string
}

// add counts a task that has joined the group g.
func (counts replicaCounts) add(key groupKey, t *task, g *group) {
	replica := replicaKey{key, t.label(slotLabel)}
	if counts[replica]++; counts[replica] == 1 {
		g.replicas++
	}
	g.repeats = max(g.repeats, counts[replica])
}

// offerLogs sets MayReadFiles in the targets that are services or jobs, if vis may read the log of one of their ended tasks. That
// task need not have failed: a program that exits at once with code 0 is in a crash loop too.
func (c *Catalog) offerLogs(vis *Visibility, problems []api.Problem) {
	targets := map[string]map[string][]*api.Ref{} // by team, and then by task.name
	for i := range problems {
		if ref := &problems[i].Target; ref.Kind == api.KindService || ref.Kind == api.KindJob {
			if targets[ref.Team] == nil {
				targets[ref.Team] = map[string][]*api.Ref{}
			}
			name := strings.ToLower(ref.Name)
			targets[ref.Team][name] = append(targets[ref.Team][name], ref)
		}
	}
	for team, byName := range targets { // The order does not matter.
		for t := range c.visibleTasks(vis, &Query{Principal: teams.Principal(team)}) {
			if !t.inService || !t.isEnded {
				continue
			}
			for _, ref := range byName[t.name] {
				ref.MayReadFiles = vis.mayReadFiles(t)
			}
			if delete(byName, t.name); len(byName) == 0 {
				break
			}
		}
	}
}
