package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/batch"
	"mezzo/orchestrator/core/state"
)

// These verbs are about the results of one-off jobs:
//
//	job_next ID [viewer]         the next steps; a viewer may neither read logs nor start jobs
//	job_keep HOST DURATION       the agent keeps results for so long
//	job_results ID…              for how long from now the results are kept
func init() {
	addVerbs(map[string]verb{
		"job_keep": func(w *world, args []string) { w.machine(args[0]).keepResults = duration(args[1]) },
		"job_results": func(w *world, args []string) {
			for _, id := range args {
				job, _ := w.core.OneOffs().Get(id)
				w.print("%s: %v", id, max(job.ResultsUntil.Sub(w.now), 0).Round(time.Hour))
			}
		},
		"job_next": func(w *world, args []string) {
			_, options := split(args)
			asker := batch.Asker{Author: state.Author{Name: cmp.Or(options["user"], "ann")}, ReadsLogs: !slices.Contains(args, "viewer")}
			asker.Allowed = func(state.Granted) error {
				if !asker.ReadsLogs {
					return fmt.Errorf("you may not; an admin runs `mezzo user set`: %w", errs.Forbidden)
				}
				return nil
			}
			next := w.core.OneOffs().NextSteps(w.now, args[0], asker)
			for i, steps := range [][]api.NextStep{next.Failed, next.Lost, next.Unfinished, next.Gone} {
				if len(steps) > 0 {
					cause := []string{"failed", "lost", "unfinished", "gone"}[i]
					w.print("%s, %s: %s", args[0], cause, api.DescribeSteps(steps, func(id string) string { return id }))
				}
			}
		},
	})
}
