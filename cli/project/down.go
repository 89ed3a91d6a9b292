package project

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/volume"
)

// DownCommand returns `mezzo down`.
func DownCommand(d cmdutil.Deps) *cobra.Command {
	var load compose.Options
	var volumes bool
	cmd := &cobra.Command{
		Use:   "down [PROJECT|PROJECT/SERVICE]",
		Short: "Stop and remove the services of a project; volumes stay",
		Long: `Stop and remove the services of a project, or one of them. Without an argument, the project is
that of the Compose file.

Volumes stay, and the next ` + "`mezzo up`" + ` finds their data. Only --volumes deletes them.
As under Docker Compose, it keeps external volumes, and the data of a directory such as ./data.`,
		Example: `  mezzo down
  mezzo down shop/worker
  mezzo down shop --volumes      # also deletes its volumes`,
		Args:              cmdutil.ArgCount("", 0, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, resolve.ServiceNames),
	}
	cmd.Flags().StringArrayVarP(&load.Files, "file", "f", nil, "take the project's name from this Compose `file`")
	cmd.Flags().StringVarP(&load.Name, "project", "p", "", "`name` of the project")
	cmd.Flags().BoolVarP(&volumes, "volumes", "v", false, "also delete the project's volumes, with their data")
	cmdutil.AcceptFlags(cmd, "prune") // it removes all services of the project, whatever the file has
	cmd.Flags().SetNormalizeFunc(cmdutil.ComposeFlagNames)
	scope, wait := &services.Scope{}, addWaitFlags(cmd)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) (err error) {
		if volumes && wait.detach {
			return errors.New("--volumes can't be combined with --detach: a volume can be deleted only after its tasks have ended; leave out -d")
		}
		if load, err = d.ComposeOptions(load); err != nil {
			return err
		}
		// Unlike other commands, this one does not search all projects for a service of that name.
		scope.Project, scope.Service, _ = strings.Cut(strings.Join(args, ""), "/")
		if scope.Project == "" {
			scope.Project = load.Name
		}
		if scope.Project == "" {
			scope.Project, _ = compose.Locate(ctx, load)
			if err := checkOriginFor(ctx, op, load, volumes); err != nil {
				return err
			}
		}
		switch {
		case scope.Project == "":
			return errors.New("found no Compose file; name a project: `mezzo services` lists them")
		case volumes && scope.Service != "":
			return errors.New("--volumes needs a whole project; `mezzo volumes rm VOLUME` deletes a single volume")
		}
		if err := down(ctx, d, op, *scope, wait, o.JSON()); err != nil && (!volumes || !errors.Is(err, resolve.ErrUnknown)) {
			return err
		}
		return downVolumes(ctx, op, *scope, load, volumes)
	})
}

// down removes the selected services. Errors: resolve.ErrUnknown if there are none.
func down(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, scope services.Scope, wait *waitFlags, asJSON bool) error {
	c, err := resolve.LoadCatalog(ctx, d, op, services.Scope{})
	if err != nil {
		return err
	}
	s, err := c.FindWhole(scope.Project + "/" + scope.Service)
	if err != nil {
		if near, nearErr := c.FindService(scope.Project); nearErr == nil {
			return fmt.Errorf("%s is a service, not a project; to remove it, run `mezzo down %s`", scope.Project, near)
		}
		return err
	}
	plan, err := op.Services().Do(ctx, services.Command{Scope: s.Scope(), Verb: services.Down})
	if err != nil {
		return explainRefusal(err)
	}
	return wait.finish(ctx, d, op, plan, asJSON)
}

// ownsVolume reports whether it is certain that a volume is a project's own. file is the project's Compose file, or empty.
// It may have changed since the last `mezzo up`, and it decides for a volume whose owner the masters have not recorded.
func ownsVolume(project string, file *compose.Result, v services.Volume) bool {
	if v.Project != project || v.External || slices.Contains(file.ExternalVolumes, v.Name) {
		return false
	}
	_, anonymousReplica := spec.AnonymousOwner(v.Name)
	return v.Owned || anonymousReplica > 0 || slices.ContainsFunc(file.Project.Volumes, func(declared spec.Volume) bool {
		return declared.Name == v.Name || spec.SlotOf(declared.Name, v.Name) > 0
	})
}

// downVolumes deletes the volumes that a project owns if remove is set, except those that stand for directories.
// It names the volumes that stay, and that no service uses.
func downVolumes(ctx context.Context, op *cmdutil.Operator, scope services.Scope, load compose.Options, remove bool) error {
	scope.Service = ""
	list, err := op.Services().Volumes(ctx, scope)
	if err != nil {
		return err
	}
	file := &compose.Result{}
	if remove { // The command needs no file.
		if local, err := compose.Load(ctx, load); err == nil && local.Project.Name == scope.Project {
			file = local
		}
	}
	var kept []string
	for _, v := range list.Volumes {
		switch {
		case len(v.UsedBy) > 0 && !remove:
		case !remove, len(v.UsedBy) > 0, !ownsVolume(scope.Project, file, v), compose.IsDirectoryVolume(v.Project, v.Name):
			kept = append(kept, v.Name)
		default:
			if removeErr := volume.Remove(ctx, op, v, false /* force */); removeErr != nil {
				err = errors.Join(err, fmt.Errorf("delete volume %s: %w", v.Name, removeErr))
			} else {
				op.Progress("deleted volume %s", v.Name)
			}
		}
	}
	if len(kept) > 0 {
		op.Progress("these volumes keep their data: %s; `mezzo volumes rm VOLUME` deletes one", output.Abridged(slices.Compact(kept), 8))
	}
	return err
}
