package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// policyFlags are the flags of `mezzo volumes protect`.
type policyFlags struct {
	set                   *pflag.FlagSet
	every, keep, maxPause string
	failover, all         bool
	reset, off            bool
}

// change returns a policy with the flags that are set, and the rest from old, which may be nil.
func (f *policyFlags) change(old *spec.SnapshotPolicy) (p spec.SnapshotPolicy, err error) {
	if old != nil && !old.Off {
		p = *old
	}
	if f.set.Changed("every") {
		if p.Every, err = compose.ParseInterval(f.every); err != nil {
			return p, failure.Invalid.Errorf("--every: %w", err)
		}
	}
	if f.set.Changed("max-pause") {
		if p.MaxPause, err = compose.ParseInterval(f.maxPause); err != nil {
			return p, failure.Invalid.Errorf("--max-pause: %w", err)
		}
	}
	if f.set.Changed("keep") {
		p.Keep = f.keep
		if _, err := spec.ParseKeep(f.keep); err != nil {
			return p, failure.Invalid.Errorf("--%w", err)
		}
	}
	if f.set.Changed("failover") {
		p.Failover = f.failover
	}
	return p, nil
}

func protectCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "protect [VOLUME...]",
		Short: "Change the schedule of snapshots, or turn them off",
		Long: `Every volume gets hourly snapshots by default. This command sets a policy instead, whose snapshots have
no disk budget, and outlive their volume. A flag that you leave out keeps its present value.

--all sets the default for all volumes of your team, also for future ones.
If a Compose file sets the snapshots of a volume, the next mezzo up restores that setting.

--off stops the scheduled snapshots. It keeps the existing ones; mezzo volumes snapshots rm removes them.

--keep 3,24h,7d,4w keeps the last 3 snapshots, and the last one of each of 24 hours, 7 days and 4 weeks
that have one; mo stands for months. docs/guides/snapshots.md has the details.`,
		Example: `  mezzo volumes protect shop_data --every 15m --keep 8,24h,7d,6mo
  mezzo volumes protect --all --every 1d
  mezzo volumes protect --off shop_cache
  mezzo volumes protect --reset shop_data`,
		Args: cobra.ArbitraryArgs,
	}
	f := policyFlags{set: cmd.Flags()}
	f.set.BoolVarP(&f.all, "all", "a", false, "set the default for all volumes of the team")
	f.set.StringVar(&f.every, "every", spec.DefaultEvery.Short(), "`time` between two snapshots, from 1m to 31d")
	f.set.StringVar(&f.keep, "keep", spec.DefaultKeep, "`list` of the snapshots that retention keeps")
	f.set.StringVar(&f.maxPause, "max-pause", spec.DefaultMaxPause.Short(), "longest `time` for which a snapshot may freeze the writers")
	f.set.BoolVar(&f.failover, "failover", false, "restore the volume elsewhere when its machine is lost; the latest writes are lost then")
	f.set.BoolVar(&f.off, "off", false, "stop the scheduled snapshots")
	f.set.BoolVar(&f.reset, "reset", false, "undo this command, so that the file or the team's default applies again")
	yes := f.set.Bool("yes", false, "don't ask if the new policy deletes existing snapshots sooner")
	for _, name := range []string{"every", "keep", "max-pause", "failover"} {
		cmd.MarkFlagsMutuallyExclusive("reset", "off", name)
	}
	cmd.ValidArgsFunction = cmdutil.CompleteArguments(d, spec.MaxVolumes, catalogueNames)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		if _, err := f.change(nil); err != nil {
			return err
		}
		if err := checkVolumesOrAll(f.all, args); err != nil {
			return err
		}
		commands, err := f.commands(ctx, op, args)
		if err != nil {
			return err
		}
		if !*yes {
			if err := confirmPolicies(ctx, d, op, commands); err != nil {
				return err
			}
		}
		return setPolicies(ctx, d, op, o, commands)
	})
}

func checkVolumesOrAll(all bool, names []string) error {
	if all == (len(names) > 0) {
		return failure.Invalid.Errorf("name some volumes, or else add --all; `mezzo volumes` lists them")
	}
	return nil
}

// commands returns one command for each policy that the volumes get.
func (f *policyFlags) commands(ctx context.Context, op *cmdutil.Operator, names []string) (all []services.SnapshotCommand, err error) {
	switch {
	case f.reset:
		return []services.SnapshotCommand{{Verb: services.ResetPolicy, Volumes: names, All: f.all}}, nil
	case f.off:
		return []services.SnapshotCommand{{Verb: services.Unprotect, Volumes: names, All: f.all}}, nil
	}
	catalogue, err := op.Services().Snapshots(ctx, "", "")
	if err != nil {
		return nil, err
	}
	if f.all {
		p, err := f.change(catalogue.Default)
		return []services.SnapshotCommand{{Verb: services.Protect, All: true, Policy: &p}}, err
	}
	for _, name := range names {
		v := volumeIn(catalogue, name)
		if v == nil { // The masters find a volume by an alias too.
			named, err := op.Services().Snapshots(ctx, "", name)
			if err != nil {
				return nil, err
			}
			if len(named.Volumes) == 1 {
				v = &named.Volumes[0]
			}
		}
		if v == nil {
			return nil, failure.NotFound.Errorf("team %s has no volume %q; `mezzo volumes` lists them", catalogue.Team, name)
		}
		old := v.Protection.Policy
		if v.Protection.Source == services.FromDefault { // The masters then keep the retention of an earlier policy.
			old = nil
		}
		p, err := f.change(old)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(all, func(c services.SnapshotCommand) bool { return *c.Policy == p }); i >= 0 {
			all[i].Volumes = append(all[i].Volumes, name)
		} else {
			all = append(all, services.SnapshotCommand{Verb: services.Protect, Volumes: []string{name}, Policy: &p})
		}
	}
	return all, nil
}

// confirmPolicies asks the user if some commands would delete existing snapshots sooner.
func confirmPolicies(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, commands []services.SnapshotCommand) error {
	if err := op.Client.RequireCurrent(ctx, "can't tell whether the policy deletes snapshots"); errors.Is(err, errs.Unsupported) {
		op.Progress("warning: %s", errs.Text(err)) // Volumes must be able to get a policy during an upgrade.
		return nil
	} else if err != nil {
		return err
	}
	var risks []string
	for _, c := range commands {
		c.DryRun = true
		answer, err := op.Services().DoSnapshots(ctx, c)
		if err != nil {
			return err
		}
		risks = append(risks, answer.Risks...)
	}
	if len(risks) == 0 {
		return nil
	}
	return cmdutil.Confirm(ctx, d, output.OneLine(strings.Join(risks, "; ")), "Change the policy?", "--yes")
}

// setPolicies sends commands, and prints the policies that are in force afterwards.
func setPolicies(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options, commands []services.SnapshotCommand) error {
	result := services.Catalogue{Volumes: []services.VolumeSnapshots{}}
	for _, c := range commands {
		answer, err := op.Services().DoSnapshots(ctx, c)
		if err != nil {
			return err
		}
		result.Team, result.Default = answer.Team, answer.Default
		result.Volumes = append(result.Volumes, answer.Volumes...)
		result.Warnings = append(result.Warnings, answer.Warnings...)
	}
	for _, warning := range result.Warnings {
		op.Progress("warning: %s", output.OneLine(warning))
	}
	if commands[0].Verb == services.Protect {
		defer cmdutil.WarnAboutRepository(ctx, op.Client, d.Stderr)
	}
	if o.JSON() {
		return op.PrintAny(result)
	}
	if commands[0].All {
		fmt.Fprintf(d.Stdout, "The default of team %s: %s.\n", result.Team, cmp.Or(result.Default.Describe(), "default snapshots"))
	}
	if slices.ContainsFunc(commands, func(c services.SnapshotCommand) bool { return c.Policy != nil && c.Policy.Failover }) {
		op.Progress("With failover, losing the masters stops the services that write to a volume. " +
			"It takes effect with their next tasks; `mezzo restart SERVICE` replaces them.")
	}
	if len(result.Volumes) == 0 {
		return nil
	}
	w := output.NewTable(d.Stdout, "VOLUME", "SNAPSHOTS", "SET BY")
	for _, v := range result.Volumes {
		w.Row(v.Name, cmp.Or(v.Protection.Policy.Describe(), "none"), string(v.Protection.Source))
	}
	return w.Flush()
}

// volumeIn returns the part of a catalogue for one volume, or nil.
func volumeIn(c *services.Catalogue, name string) *services.VolumeSnapshots {
	if i := slices.IndexFunc(c.Volumes, func(v services.VolumeSnapshots) bool { return v.Name == name }); i >= 0 {
		return &c.Volumes[i]
	}
	return nil
}
