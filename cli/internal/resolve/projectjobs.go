package resolve

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
)

// ProjectJobs returns the project or the project's job that ref names, or all projects if ref is empty. The projects list only the
// selected jobs, and no services.
//
// Errors: ErrUnknown, among others.
func ProjectJobs(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, ref string) ([]services.Project, services.Scope, error) {
	return ProjectJobsIn(ctx, d, op, "", ref)
}

// ProjectJobsIn is ProjectJobs for a team, as in services.Scope.
func ProjectJobsIn(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, team, ref string,
) ([]services.Project, services.Scope, error) {
	scope := services.Scope{Team: team}
	status, err := op.Services().StatusWith(ctx, scope, -1, 1) // it needs no tasks
	if cmdutil.WarnIfIncomplete(op, err) != nil {
		return nil, scope, err
	}
	projects := status.Projects
	if ref != "" {
		s, err := newCatalog(ctx, d, status).FindWhole(ref)
		if err != nil {
			return nil, scope, err
		}
		if s.Service != nil && !s.Service.IsJob() {
			return nil, scope, failure.Invalid.Errorf("%s is not a job; `mezzo describe %s` shows it", s, s)
		}
		projects, scope = []services.Project{*s.Project}, s.Scope()
		projects[0].Services = s.All()
	}
	for i := range projects {
		projects[i].Services = slices.DeleteFunc(projects[i].Services, func(s services.Service) bool { return !s.IsJob() })
	}
	return projects, scope, nil
}

// AllJobNames is JobNames with the jobs of projects.
func AllJobNames(ctx context.Context, op *cmdutil.Operator, typed string) ([]cobra.Completion, error) {
	names, _ := JobNames(ctx, op, typed) // A viewer without a team has no queue, but sees projects.
	projects, _, err := ProjectJobs(ctx, cmdutil.Deps{}, op, "")
	for _, p := range projects {
		for _, s := range p.Services {
			names = append(names, cobra.CompletionWithDesc(p.Name+"/"+s.Name, string(s.State)))
		}
	}
	return names, err
}

// AwaitRun returns the newest run of a project's job once that run has ended. It first calls found with the run, and returns at once if
// found returns false.
func AwaitRun(ctx context.Context, op *cmdutil.Operator, job services.Scope, found func(*services.Run) (wait bool)) (services.Run, error) {
	var number uint64
	name, waits := job.Project+"/"+job.Service, true
	waiter := op.NewWaiter(job.Team)
	defer waiter.Close()
	for {
		var runs *services.Runs
		if err := op.Outlast(ctx, func() (err error) {
			runs, err = op.Services().Runs(ctx, job)
			return err
		}); err != nil {
			return services.Run{}, err
		}
		if number == 0 && len(runs.Runs) == 0 {
			return services.Run{}, failure.Conflict.Errorf("%s has not run yet; `mezzo queue run %[1]s` runs it now", name)
		}
		if number == 0 {
			number = runs.Runs[0].Number
			waits = found(&runs.Runs[0])
		}
		i := slices.IndexFunc(runs.Runs, func(r services.Run) bool { return r.Number == number })
		if i < 0 {
			return services.Run{}, failure.NotFound.Errorf("run %d of %s is no longer remembered; `mezzo queue %[2]s` lists the runs", number, name)
		}
		if !waits || runs.Runs[i].Outcome != services.InProgress {
			return runs.Runs[i], nil
		}
		if err := waiter.Wait(ctx); err != nil {
			return services.Run{}, err
		}
	}
}
