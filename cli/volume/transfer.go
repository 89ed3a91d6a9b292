package volume

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
)

// transferCommands returns the subcommands of `mezzo volumes` that bring data to an agent.
func transferCommands(d cmdutil.Deps) []*cobra.Command {
	return []*cobra.Command{
		moveVolumeCommand(d), restoreVolumeCommand(d), returnVolumeCommand(d), listTransfersCommand(d), cancelTransferCommand(d),
		pinVolumeCommand(d),
	}
}

// transferFlags are the flags of all commands that start transfers.
type transferFlags struct{ dryRun, detach, yes bool }

func (f *transferFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only show the plan")
	cmd.Flags().BoolVarP(&f.detach, "detach", "d", false, "return at once instead of waiting for the end")
}

func moveVolumeCommand(d cmdutil.Deps) *cobra.Command {
	var f transferFlags
	cmd := &cobra.Command{
		Use:   "move VOLUME [AGENT]",
		Short: "Move a volume and its services to another agent",
		Long: `Move a volume to another agent, with its services and their other volumes. The data is copied while
the services run. They stop only for the last changes, and no write is lost. If anything fails
before they start on the new agent, they start again on the old one.

Without AGENT, the scheduler chooses one. The move goes on if you interrupt this command.
The old agent keeps its copy until you remove it; ` + "`mezzo volumes transfers`" + ` lists it.`,
		Example: "  mezzo volumes move shop_data\n  mezzo volumes move shop_data host2 --dry-run",
		Args:    cmdutil.ArgCount(missingVolume, 1, 2),
	}
	f.add(cmd)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) (err error) {
		req := services.TransferRequest{Kind: services.Move, Volume: args[0]}
		if req.Agent, err = targetOf(ctx, op, strings.Join(args[1:], "")); err != nil {
			return err
		}
		return transferRun{d: d, op: op, o: o, transferFlags: f}.run(ctx, req, "")
	})
}

func restoreVolumeCommand(d cmdutil.Deps) *cobra.Command {
	var f transferFlags
	req := services.TransferRequest{Kind: services.Restore}
	cmd := &cobra.Command{
		Use:   "restore VOLUME|--all",
		Short: "Restore a volume from a snapshot, in place or as a copy",
		Long: `Restore a volume from a snapshot, together with the other volumes of that point in time.

A volume that exists is replaced only with --replace. Its services keep running until the restored
copy is complete. Then they stop, and start with that copy. The replaced data is set aside.

With --as, the snapshot becomes another volume, and nothing stops. A project or a run that names
that volume then gets the data. The restore goes on if you interrupt this command.

With --all, it looks for snapshots in the bucket and on the agents, and restores each volume of your team
that has some and does not exist. Use that in a new cluster that has the key of a lost one.`,
		Example: `  mezzo volumes restore shop_data --replace
  mezzo volumes restore shop_data --snapshot 4f1c09 --replace --agent host2
  mezzo volumes restore shop_data --as staging_data
  mezzo volumes restore --all --dry-run`,
		Args: cmdutil.ArgCount("", 0, 1),
	}
	f.add(cmd)
	cmd.Flags().StringVar(&req.Snapshot, "snapshot", "", "`ID` of the snapshot, or its beginning (default: the latest good one)")
	cmd.Flags().StringVar(&req.Agent, "agent", "", "`agent` that gets the volume (default: its own, or one that the scheduler chooses)")
	cmd.Flags().StringVar(&req.As, "as", "", "restore into the volume with this `name` instead")
	cmd.Flags().BoolVar(&req.Replace, "replace", false, "replace the data of a volume that exists, and set that data aside")
	cmd.Flags().BoolVar(&req.Alone, "alone", false, "leave out the other volumes of the same point in time")
	all := cmd.Flags().BoolP("all", "a", false, "restore all volumes that have snapshots and don't exist")
	for _, other := range []string{"snapshot", "as", "replace"} {
		cmd.MarkFlagsMutuallyExclusive("all", other)
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) (err error) {
		if *all == (len(args) > 0) {
			return failure.Invalid.Errorf("name one volume, or else add --all; `mezzo volumes snapshots` lists them")
		}
		if req.Agent, err = targetOf(ctx, op, req.Agent); err != nil {
			return err
		}
		run := transferRun{d: d, op: op, o: o, transferFlags: f}
		if *all {
			return run.restoreAll(ctx, req)
		}
		req.Volume = args[0]
		return run.run(ctx, req, "")
	})
}

func returnVolumeCommand(d cmdutil.Deps) *cobra.Command {
	var f transferFlags
	cmd := &cobra.Command{
		Use:   "return VOLUME|COPY [AGENT]",
		Short: "Return to an old copy of a volume, and give up the writes since (admins)",
		Long: `Return to a copy that a move, a restore or a recovery has set aside. The services stop, and start with
that copy on its agent. It lacks all later writes. The present data is set aside in turn.

The default is the volume's newest old copy. ` + "`mezzo volumes transfers`" + ` lists them.
To move the volume back without losing any writes, use ` + "`mezzo volumes move`" + `.`,
		Example: "  mezzo volumes return shop_data\n  mezzo volumes return shop_data@1798444800000 --yes",
		Args:    cmdutil.ArgCount(missingVolume, 1, 2),
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&f.yes, "yes", false, "don't ask")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) (err error) {
		req := services.TransferRequest{Kind: services.Return, Volume: args[0]}
		if volume, _, isCopy := strings.Cut(args[0], "@"); isCopy {
			req.Volume, req.Snapshot = volume, args[0]
		}
		if req.Agent, err = targetOf(ctx, op, strings.Join(args[1:], "")); err != nil {
			return err
		}
		return transferRun{d: d, op: op, o: o, transferFlags: f}.run(ctx, req, "Return to the old copy?")
	})
}

// RecoverCommand returns `mezzo recover`, which restores the volumes of a lost machine for all teams.
func RecoverCommand(d cmdutil.Deps) *cobra.Command {
	var f transferFlags
	req := services.TransferRequest{Kind: services.Recover}
	cmd := &cobra.Command{
		Use:   "recover HOST",
		Short: "Bring the services of a lost machine back from their last snapshots",
		Long: `Bring the services of a lost machine back on other agents, from the last snapshots of their volumes.
The command shows how old these are, and asks you to confirm that the machine is off: a database that
still runs there would accept writes that nobody sees again.

It acts for all teams, unless --team names one, and fails if it recovers nothing or must leave out a
team. If the machine returns, its services do not run there.
Its data is set aside, and ` + "`mezzo volumes transfers`" + ` lists it. The recovery goes on if you
interrupt this command.

HOST is a host name, or the whole ID of an agent.`,
		Example: "  mezzo recover host1 --dry-run\n  mezzo recover host1\n  mezzo recover host1 --yes --empty",
		Args:    cmdutil.ArgCount("HOST: `mezzo agents` lists them", 1, 1),
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&f.yes, "yes", false, "confirm that the machine is off")
	cmd.Flags().BoolVar(&req.Empty, "empty", false, "let services start with an empty volume where there is no snapshot")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		req.Agent, req.Team, req.Off = args[0], services.AllTeams, true
		if cmd.Flags().Changed("team") {
			req.Team = op.ChosenTeam()
		}
		trial := req
		trial.DryRun = true // The only conflict of a dry run is that the agent counts as connected.
		err := cmdutil.UntilLossIsNoticed(ctx, op, args[0], func() (unnoticed bool, err error) {
			if _, err = op.Services().StartTransfers(ctx, trial); client.StatusOf(err) != http.StatusConflict {
				return false, err
			}
			a, findErr := resolve.FindAgent(ctx, op, args[0])
			return findErr == nil && !client.Answers(ctx, a.Address), err
		})
		if err != nil {
			return err
		}
		return transferRun{d: d, op: op, o: o, transferFlags: f}.run(ctx, req, fmt.Sprintf("Is %s switched off?", output.OneLine(args[0])))
	})
}

// targetOf returns the ID of the agent that a user has named, or "" for "".
func targetOf(ctx context.Context, op *cmdutil.Operator, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	a, err := resolve.FindAgent(ctx, op, name)
	if err != nil {
		return "", err
	}
	return a.ID, nil
}

func cancelTransferCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cancel VOLUME|ID",
		Short: "Cancel a move or a restore",
		Long: `Cancel a move or a restore that has not changed its volumes yet. Services that it has stopped start again.

A drain starts its move again. To prevent that, use ` + "`mezzo volumes pin`" + `.`,
		Example: "  mezzo volumes cancel shop_data",
		Args:    cmdutil.ArgCount("VOLUME or ID: `mezzo volumes transfers` lists them", 1, 1),
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		ended, err := op.Services().CancelTransfer(ctx, services.TransferCancel{ID: args[0]})
		switch {
		case err != nil:
			return err
		case o.JSON():
			return op.PrintAny(ended)
		}
		for _, t := range ended.Transfers {
			op.Progress("cancelled the %s of %s", t.Kind, volumeNames(t))
		}
		return nil
	})
}

func pinVolumeCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pin VOLUME...",
		Short: "Keep volumes on their agents in a drain, or let them move again",
		Long: `Keep volumes on their agents in a drain or a maintenance, for example because they are too large to copy.
Their services are down until the agent is back. ` + "`mezzo volumes move`" + ` still moves them.`,
		Example: "  mezzo volumes pin archive_data\n  mezzo volumes pin --off archive_data",
		Args:    cmdutil.ArgCount(missingVolume, 1, math.MaxInt),
	}
	off := cmd.Flags().Bool("off", false, "unpin the volumes, so that a drain moves them again")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, _ *cmdutil.Options, args []string) error {
		verb, done := services.PinVolume, "stays on its agent in a drain, and its services stop then"
		if *off {
			verb, done = services.UnpinVolume, "moves when its agent is drained"
		}
		for _, name := range args {
			if _, err := op.Services().Do(ctx, services.Command{Verb: verb, Volume: name}); err != nil {
				return err
			}
			op.Progress("volume %s %s", name, done)
		}
		return nil
	})
}

// transferList is the JSON of `mezzo volumes transfers`.
type transferList struct {
	Transfers []services.Transfer `json:"transfers"`
	OldCopies []services.OldCopy  `json:"old_copies"`
}

func listTransfersCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfers [VOLUME]",
		Short: "List the moves and restores of the last day, and the old copies of volumes",
		Long: `List the moves and restores that are in progress or have ended in the last day, and the copies that they have set aside.
An old copy uses disk space on its agent until ` + "`mezzo volumes rm COPY`" + ` deletes it.`,
		Example: "  mezzo volumes transfers\n  mezzo volumes transfers shop_data -o json",
		Args:    cmdutil.ArgCount(missingVolume, 0, 1),
	}
	all := cmd.Flags().BoolP("all", "a", false, "include the other teams that you may see")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		scope := services.Scope{Team: output.OrEmpty(*all, services.AllTeams)}
		found, err := op.Services().Transfers(ctx, scope, "")
		if cmdutil.WarnIfIncomplete(op, err) != nil {
			return err
		}
		volumes, err := op.Services().Volumes(ctx, scope)
		if cmdutil.WarnIfIncomplete(op, err) != nil {
			return err
		}
		name := strings.Join(args, "")
		if err := resolve.CheckVolumeName(volumes, name); err != nil && !*all {
			return err
		}
		list := transferList{Transfers: []services.Transfer{}, OldCopies: []services.OldCopy{}}
		for _, t := range found.Transfers {
			if slices.ContainsFunc(t.Volumes, func(v services.TransferVolume) bool { return name == "" || v.Name == name }) {
				list.Transfers = append(list.Transfers, t)
			}
		}
		for _, old := range allCopies(volumes) {
			if old.Kind != services.Deleted && old.Kind != services.Unclaimed && (len(args) == 0 || isCopyOf(old, name)) {
				list.OldCopies = append(list.OldCopies, old)
			}
		}
		isKnown := slices.ContainsFunc(volumes.Volumes, func(v services.Volume) bool { return v.Name == name })
		if hasNothing := !isKnown && len(list.Transfers)+len(list.OldCopies) == 0; !*all && (hasNothing || volumes.NoTeam) {
			if err := resolve.CheckElsewhere(ctx, op, o, resolve.Volume, name); err != nil {
				return err
			}
		}
		if o.JSON() {
			return op.PrintAny(list)
		}
		return list.print(d)
	})
}

func (l transferList) print(d cmdutil.Deps) error {
	now := time.Now()
	w := output.NewTable(d.Stdout, "ID", "KIND", "TEAM", "VOLUMES", "FROM", "TO", "STATE", "AGE", "DETAILS")
	for _, t := range l.Transfers {
		w.Row(t.ID, string(t.Kind), t.Team, volumeNames(t), t.From, t.To, string(t.Phase), readable.Age(now, t.Started), transferDetails(t))
	}
	if err := w.Flush(); err != nil || len(l.OldCopies) == 0 {
		return err
	}
	fmt.Fprintln(d.Stdout)
	w = output.NewTable(d.Stdout, "OLD COPY", "HOST", "SIZE", "LAST WRITE", "DETAILS")
	for _, old := range l.OldCopies {
		details := cmp.Or(output.OrEmpty(old.Newer, "has writes that the volume lacks"), output.OrEmpty(old.Unused, "left by a failed transfer"))
		w.Row(old.Name, old.Host, readable.Bytes(float64(old.Bytes)), readable.Ago(now, old.Written), details)
	}
	return w.Flush()
}
