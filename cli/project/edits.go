package project

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

// unsentEdits returns a sentence for each directory that has been deployed with its files so far, and that can no longer be
// uploaded, for example because it has grown too large. Its volume would keep the old files from this plan on.
func unsentEdits(plan *services.Plan, file *compose.Result) (all []string) {
	for _, u := range file.Unseeded {
		loses := func(c services.Change) bool {
			s := file.Project.Service(c.Service)
			return s != nil && slices.ContainsFunc(s.Task.Mounts, func(m spec.Mount) bool {
				isItsBundle := func(d services.Difference) bool { return d.Field == "mounts."+m.Target+".bundle" }
				return m.Source == u.Volume && slices.ContainsFunc(c.Differences, isItsBundle)
			})
		}
		if slices.ContainsFunc(plan.Changes, loses) {
			all = append(all, fmt.Sprintf("%s can't be uploaded any more (%s), so your edits would stop arriving in the volume %s",
				u.Origin, u.Why, u.Volume))
		}
	}
	return all
}

// undeployedEdits returns a question for each directory of the service u.only whose volume a deployed service has with other files.
// Only a release changes such a volume, so a run would get the deployed files.
func (u *upper) undeployedEdits(ctx context.Context, volumes []services.Volume) (questions []question, err error) {
	project := u.file.Project.Name
	for _, m := range u.file.Project.Service(u.only[0]).Task.Mounts {
		i := slices.IndexFunc(volumes, func(v services.Volume) bool { return resolve.NamesVolume(v, m.Source) })
		if m.Kind != spec.VolumeMount || m.Bundle == "" || i < 0 {
			continue
		}
		differs := func(own spec.Mount) bool {
			return own.Kind == m.Kind && own.Source == m.Source && own.Bundle != m.Bundle
		}
		runsOtherFiles := func(v services.Version) bool { return v.Current && slices.ContainsFunc(v.Spec.Task.Mounts, differs) }
		for _, claim := range volumes[i].Claims {
			if claim.Project != project {
				continue
			}
			list, err := u.op.Services().Versions(ctx, services.Scope{Project: project, Service: claim.Service})
			if cmdutil.IsNotFound(err) {
				continue
			} else if err != nil {
				return nil, err
			}
			if slices.ContainsFunc(list.Versions, runsOtherFiles) {
				problem := fmt.Sprintf("the task would not get your files at %s, but those that %s was deployed with; "+
					"`mezzo up` deploys your edits", m.Target, claim.Service)
				questions = append(questions, question{problem, "Run it with the deployed files?", yesFlag})
				break
			}
		}
	}
	return questions, nil
}

// warnOfEditedVariables says which of the restarted services would get other variables or secret files from `mezzo up`. It prints
// nothing without a valid Compose file of their project, or if there is no plan for that.
func warnOfEditedVariables(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, commands []services.Command) {
	load, err := d.ComposeOptions(compose.Options{})
	if err != nil || len(commands) == 0 || commands[0].Verb != services.Restart || slices.Contains(load.Files, "-") {
		return
	}
	project := compose.ProjectName(ctx, load)
	restarted := map[string]bool{} // "" stands for all services
	for _, c := range commands {
		if c.Project == project {
			restarted[c.Service] = true
		}
	}
	if len(restarted) == 0 {
		return
	}
	file, err := op.LoadProject(ctx, load)
	if err != nil || file.Count(compose.Refused) > 0 {
		return
	}
	plan, err := op.Services().Plan(ctx, &services.Submission{Project: file.Project})
	if err != nil {
		return
	}
	for _, c := range plan.Changes {
		var fields []string
		for _, diff := range c.Differences {
			if strings.HasPrefix(diff.Field, "env.") || strings.HasPrefix(diff.Field, "secret_files.") {
				fields = append(fields, diff.Field)
			}
		}
		if len(fields) > 0 && (restarted[""] || restarted[c.Service]) {
			op.Progress("warning: a restart keeps the old %s; `mezzo up` applies the change",
				output.OneLine(output.Abridged(fields, 5)+" of "+c.Service))
		}
	}
}
