package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/services"
	"mezzo/internal/pause"
)

func jobsCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "jobs [JOB|PROJECT]",
		Short: "List your jobs, or the runs of one",
		Long: `List your jobs, with their last and next run. For one job, list the runs that are remembered.
` + "`mezzo logs JOB` prints the output of the last run, and `mezzo logs TASK` that of an earlier one.",
		Example: `  mezzo jobs
  mezzo jobs backup
  mezzo jobs run backup`,
		Args:              argCount("", 0, 1),
		ValidArgsFunction: completeArguments(d, 1, serviceNames),
	}
	scope := &services.Scope{}
	cmd.AddCommand(runJobCommand(d))
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		c, err := loadCatalog(ctx, d, op, *scope)
		if err != nil {
			return err
		}
		if len(args) > 0 {
			s, err := c.findWhole(args[0])
			if err != nil {
				return err
			}
			if s.service != nil && !isJob(s.service) {
				return fmt.Errorf("%s is not a job; `mezzo describe %s` shows it", s, s)
			}
			*scope = s.scope()
			c.projects = []services.Project{*s.project}
		}
		runs, err := op.services().Runs(ctx, *scope)
		switch {
		case warnIfIncomplete(op, err) != nil:
			return err
		case o.json():
			return op.printAny(runs)
		case scope.Service != "":
			return printRuns(d, runs.Runs)
		}
		return printJobs(d, c.projects, runs.Runs)
	})
}

func printJobs(d Deps, projects []services.Project, runs []services.Run) error {
	t := newTable(d.Stdout, "JOB", "STATE", "LAST RUN", "AGO", "NEXT RUN", "MESSAGE")
	for _, p := range projects {
		for _, s := range p.Services {
			if !isJob(&s) {
				continue
			}
			var last services.Run
			isOwn := func(r services.Run) bool { return r.Team == p.Team && r.Project == p.Name && r.Service == s.Name }
			if i := slices.IndexFunc(runs, isOwn); i >= 0 {
				last = runs[i]
			}
			t.row(p.Name+"/"+s.Name, stateText(s.State), stateText(last.Outcome), age(d.Now(), last.Started), optionalTime(s.NextRun), s.Message)
		}
	}
	return t.flush()
}

func printRuns(d Deps, runs []services.Run) error {
	t := newTable(d.Stdout, "RUN", "OUTCOME", "STARTED", "TOOK", "SUCCEEDED", "FAILED", "LAST TASK", "MESSAGE")
	for _, r := range runs {
		took, task := "", ""
		if !r.Started.IsZero() && !r.Ended.IsZero() {
			took = r.Ended.Sub(r.Started).Round(time.Second).String()
		}
		if len(r.Tasks) > 0 {
			task = slices.MaxFunc(r.Tasks, func(a, b services.Task) int { return a.Started.Compare(b.Started) }).ID
		}
		t.row(strconv.FormatUint(r.Number, 10), stateText(r.Outcome), optionalTime(r.Started), took,
			strconv.Itoa(r.Succeeded), strconv.Itoa(r.Failed), task, r.Message)
	}
	return t.flush()
}

func optionalTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return timestampText(t)
}

func runJobCommand(d Deps) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use:               "run JOB",
		Short:             "Run a job now",
		Long:              "Run a job now, wait until it ends, and print its output. The exit code is 0 if the run succeeded.",
		Example:           "  mezzo jobs run backup",
		Args:              argCount("JOB: `mezzo jobs` lists them", 1, 1),
		ValidArgsFunction: completeArguments(d, 1, serviceNames),
	}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return once the run is saved")
	scope := &services.Scope{}
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		c, err := loadCatalog(ctx, d, op, *scope)
		if err != nil {
			return err
		}
		s, err := c.findService(args[0])
		if err != nil {
			return err
		}
		if _, err := op.services().Do(ctx, services.Command{Scope: s.scope(), Verb: services.RunNow}); err != nil {
			return explainRefusal(err)
		}
		run, err := awaitRun(ctx, op, s, detach)
		if err != nil {
			return err
		}
		if o.json() {
			err = op.printAny(run)
		} else if !detach {
			l := logPrinter{d: d, op: op, tail: -1}
			err = l.printReplicas(ctx, s.replicasOf(s.service.Name, run.Tasks), false /* asJSON */)
		}
		if run.Outcome != services.Succeeded && run.Outcome != services.InProgress {
			return fmt.Errorf("run %d of %s %s: %s", run.Number, s, stateText(run.Outcome), oneLine(run.Message))
		}
		return err
	})
}

// awaitRun returns the newest run of a job once it has ended, or with detach at once.
func awaitRun(ctx context.Context, op *operator, job selection, detach bool) (services.Run, error) {
	var number uint64
	for wait := followInterval; ; wait = min(2*wait, maxPollInterval) {
		runs, err := op.services().Runs(ctx, job.scope())
		if err != nil {
			return services.Run{}, err
		}
		if number == 0 && len(runs.Runs) > 0 {
			number = runs.Runs[0].Number
			op.progress("started run %d of %s", number, job)
		}
		i := slices.IndexFunc(runs.Runs, func(r services.Run) bool { return r.Number == number })
		if i < 0 {
			return services.Run{}, fmt.Errorf("run %d of %s is no longer remembered; `mezzo jobs %s` lists the runs", number, job, job)
		}
		if detach || runs.Runs[i].Outcome != services.InProgress {
			return runs.Runs[i], nil
		}
		if err := pause.For(ctx, wait); err != nil {
			return services.Run{}, err
		}
	}
}
