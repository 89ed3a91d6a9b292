package project

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
)

// PrepareService returns one service of a file for `mezzo run`, with its image and its files uploaded. added has what the flags add to
// its task. pull and rebuild are the values of --pull and --build.
func PrepareService(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, file *compose.Result, name string,
	added *spec.Task, pull string, rebuild bool, answers *Answers,
) (*spec.Service, error) {
	u := upper{d: d, op: op, file: file.Clone(), only: []string{name}, added: added, pull: pull, rebuild: rebuild, answers: answers}
	if err := u.file.Select(u.only, false /* withDependencies */); err != nil {
		return nil, err
	}
	if file.Override != "" {
		fmt.Fprintf(d.Stderr, "mezzo: using %s too\n", output.OneLine(file.Override))
	}
	u.noteUnusedOverrides()
	if err := u.prepareRun(ctx); err != nil {
		return nil, err
	}
	return u.file.Project.Service(name), nil
}

// StartDependencies submits the services that s depends on, and removes all others from file.
func StartDependencies(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, file *compose.Result, s *spec.Service, data services.DataChoice,
	answers *Answers,
) (*services.Plan, error) {
	var names []string
	for _, dependency := range s.DependsOn {
		names = append(names, dependency.Service)
	}
	if err := file.Select(names, true /* withDependencies */); err != nil {
		return nil, err
	}
	if err := op.Client.RequireCurrent(ctx, "can't tell whether the dependencies start (--no-deps runs without them)"); err != nil {
		return nil, err
	}
	others := upper{d: d, op: op, file: file, terse: true, pull: PullPolicy, consent: consent{flags: data}, answers: answers}
	return others.apply(ctx)
}

// prepareRun builds and uploads what the service u.only needs, and submits nothing.
func (u *upper) prepareRun(ctx context.Context) error {
	existing, err := u.op.Services().Volumes(ctx, services.Scope{})
	if err != nil {
		return err
	}
	mounted := u.file.Project.Service(u.only[0]).Task.Volumes()
	for _, v := range u.file.Project.Volumes {
		isKnown := slices.ContainsFunc(existing.Volumes, func(other services.Volume) bool { return resolve.NamesVolume(other, v.Name) })
		if v.External && !isKnown && slices.Contains(mounted, v.Name) {
			return failure.NotFound.Errorf("the external volume %s does not exist; `mezzo volumes import` creates one", v.Name)
		}
	}
	defer u.closeImages()
	if err := u.checkVolumes(ctx); err != nil {
		return err
	}
	if err := u.build(ctx); err != nil {
		return err
	}
	if err := u.resolve(ctx); err != nil {
		return err
	}
	if err := u.resolvePlatforms(ctx); err != nil {
		return err
	}
	u.file.Notes = slices.DeleteFunc(u.file.Notes, func(n compose.Note) bool { // The task does not get these keys.
		return n.Key == "healthcheck" || n.Key == "command" && len(u.added.Command)+len(u.added.Entrypoint) > 0
	})
	task := []services.Change{{Service: u.only[0], Action: services.Create}}
	edits, err := u.undeployedEdits(ctx, existing.Volumes)
	if err != nil {
		return err
	}
	if err := u.answers.settle(ctx, u.d, append(noteQuestions(u.file, task), edits...)...); err != nil {
		return err
	}
	return u.upload(ctx)
}

// AwaitDependencies waits until the services of a plan meet the conditions of a service that depends on them. Unlike `mezzo up`,
// it waits for no more than that: a service may become healthy only after the migration that is about to run.
func AwaitDependencies(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, plan *services.Plan, all []spec.Dependency,
	progress func(format string, args ...any),
) error {
	r, shown, changed := newRollout(d, op, plan), "", time.Now()
	waiter := op.NewWaiter(plan.Team)
	defer waiter.Close()
	for {
		v, err := r.ask(ctx)
		if err != nil && !client.IsTransient(err) {
			return err
		}
		line := "waiting for a master"
		if err == nil {
			if line, err = r.unmet(v, all); err != nil || line == "" {
				return err
			}
			if v.Outcome == services.InProgress { // The leader has its own deadlines.
				changed = time.Now()
			}
		}
		if line != shown {
			progress("%s", line)
			shown, changed = line, time.Now()
		} else if time.Since(changed) > spec.DefaultDeadline.D() {
			return failure.Timeout.Errorf("gave up after %v of %s", spec.DefaultDeadline, line)
		}
		if err := r.awaitChange(ctx, waiter, 0 /* timeout */); err != nil {
			return err
		}
	}
}

// unmet describes the first dependency that is not met yet, or returns "". It fails if a required one has failed.
func (r *rollout) unmet(v *services.Verdict, all []spec.Dependency) (line string, err error) {
	for _, c := range v.Changes {
		i := slices.IndexFunc(all, func(d spec.Dependency) bool { return d.Service == c.Service })
		if i < 0 {
			continue
		}
		// After a rollback, the earlier version may meet the condition, but the task needs the new one.
		switch d, s := all[i], r.service(c.Service); {
		case c.Outcome != services.RolledBack && s != nil && meets(s, d.Until):
		case c.Outcome == services.InProgress, c.Outcome == services.Succeeded:
			line = cmp.Or(line, fmt.Sprintf("waiting until %s is %s: it is %s", d.Service, d.Until, output.OneLine(c.Reason)))
		case !d.Optional:
			return "", failure.Failed.Errorf("the task depends on %s: %s; --no-deps runs without it", d.Service, output.OneLine(c.Reason))
		}
	}
	return line, nil
}

// meets reports whether a service is as far as a dependency on it asks.
func meets(s *services.Service, until spec.Until) bool {
	rolling := s.Rollout != nil && s.Rollout.Outcome == services.InProgress
	switch {
	case s.State == services.Completed:
		return true
	case s.State == services.Updating || s.State == services.RollingBack || s.State == services.Stopping || until == spec.Completed:
		return false
	case until == spec.Started && s.Running > 0:
		return true
	}
	// Until its rollout has ended, a task may count as ready only because the check of its image has not reported yet.
	return s.State == services.Healthy || s.UpToDate > 0 && !rolling
}
