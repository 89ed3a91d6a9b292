package origin

import (
	"context"
	"maps"
	"slices"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// This file tells a colleague's copy of an application from another application with the same project name, services and images.

// compareSpecs is judgeSpecs for the current versions of those of a file's services that are deployed.
func compareSpecs(ctx context.Context, op *cmdutil.Operator, file *compose.Result, deployed []services.Project) (string, error) {
	var current []spec.Service
	for _, p := range deployed {
		for _, s := range p.Services {
			if file.Project.Service(s.Name) == nil {
				continue
			}
			list, err := op.Services().Versions(ctx, services.Scope{Project: p.Name, Service: s.Name})
			if err != nil {
				return "", err
			}
			if i := slices.IndexFunc(list.Versions, func(v services.Version) bool { return v.Current }); i >= 0 {
				current = append(current, list.Versions[i].Spec)
			}
		}
	}
	return judgeSpecs(&file.Project, current), nil
}

// judgeSpecs says why a file may be another application than some deployed services, which it all has, or returns "". A copy may have
// edits. But it has at least one service as it runs, and it leaves those with data as they are.
func judgeSpecs(file *spec.Project, deployed []spec.Service) string {
	var others []string
	hasData := false
	for _, s := range deployed {
		if !runsAlike(&s.Task, &file.Service(s.Name).Task) {
			others = append(others, s.Name)
			hasData = hasData || len(s.Task.Volumes()) > 0 || s.Task.HostPaths()
		}
	}
	if len(others) == 0 || !hasData && len(others) < len(deployed) {
		return ""
	}
	return "the file in this directory has another command or other variables for its " + output.Abridged(others, 5)
}

// runsAlike reports whether two tasks have the same command and variables. The values of secrets don't count.
func runsAlike(a, b *spec.Task) bool {
	variables := func(t *spec.Task) map[string]string {
		all := map[string]string{}
		for _, v := range t.Env {
			all[v.Name] = v.Value
		}
		return all
	}
	return slices.Equal(a.Entrypoint, b.Entrypoint) && slices.Equal(a.Command, b.Command) && maps.Equal(variables(a), variables(b))
}
