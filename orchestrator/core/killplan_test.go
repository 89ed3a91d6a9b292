package core

import (
	"fmt"
	"strings"

	api "mezzo/api/mezzo/services"
)

// These verbs only read the queue:
//
//	job_kill_plan ID…     what a kill would do
//	job_search WORD…      the three best matches
func init() {
	addVerbs(map[string]verb{
		"job_kill_plan": func(w *world, args []string) {
			for _, id := range args {
				plan, known := w.core.OneOffs().PlanKill(id)
				if !known {
					w.print("%s is unknown", id)
					continue
				}
				w.print("%s: ends %s, %d running and %d waiting; drops [%s]; releases [%s]",
					id, plan.Job.ID, plan.Running, plan.Waiting, describeFollowers(plan.Dropped), describeFollowers(plan.Released))
			}
		},
		"job_search": func(w *world, args []string) {
			var found []string
			for _, job := range w.core.OneOffs().Search(args, 3) {
				found = append(found, job.ID+" "+job.State)
			}
			w.print("found: [%s]", strings.Join(found, ", "))
		},
	})
}

func describeFollowers(all []api.Follower) string {
	var texts []string
	for _, f := range all {
		texts = append(texts, strings.TrimSuffix(fmt.Sprintf("%s after %s x%d", f.ID, f.After, f.Elements), " x0"))
	}
	return strings.Join(texts, ", ")
}
