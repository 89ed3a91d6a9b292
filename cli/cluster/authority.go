package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/failure"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// AuthorityCommand returns `mezzo admin authority` and its subcommands. The authority is the cluster's
// certificate authority (CA), which signs the certificates of masters and agents.
func AuthorityCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "authority",
		Short: "List the machines' certificates; revoke one; rotate the certificate authority",
		Long: `Show the certificate authority (CA) that signs the certificates of the cluster's machines, and the
machines that have one. Only admins may use these commands.

STATE is VALID, or REVOKED if masters and agents refuse the machine. While the CA is
rotated, it is BEHIND for machines that the rotation waits for.`,
		Example: "  mezzo admin authority\n" + authorityRevokeExample + "\n" + authorityRotateExample,
		Args:    cmdutil.NoArgs,
	}
	cmd.AddCommand(authorityRotateCommand(d), authorityRevokeCommand(d))
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		resp, err := op.Get(ctx, master.Call_GET_AUTHORITY)
		if err != nil {
			return err
		}
		if o.JSON() {
			return op.Print(resp.GetGetAuthority())
		}
		return printAuthority(d, resp.GetGetAuthority())
	})
}

// printAuthority prints a table of CA certificates and a table of machines. During a CA rotation,
// whose steps are "introducing", "renewing" and finally "stable", it also prints what the next step
// is waiting for.
func printAuthority(d cmdutil.Deps, a *master.Response_GetAuthority) error {
	w := output.NewTable(d.Stdout, "AUTHORITY", "EXPIRES", "SIGNS", "FINGERPRINT")
	for _, x := range a.GetAuthorities() {
		signs := "no"
		if x.GetSigns() {
			signs = "yes"
		}
		expires := "never"
		if x.GetExpires() != nil {
			expires = output.TimeFromInfo(x.GetExpires()).UTC().Format(time.DateOnly)
		}
		w.Row(x.GetName(), expires, signs, discovery.FormatFingerprint(x.GetFingerprint()))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(d.Stdout)
	w = output.NewTable(d.Stdout, "MACHINE", "KIND", "STATE", "SEEN", "ID")
	var behind []string
	for _, m := range a.GetMachines() {
		state, seen := "VALID", ""
		switch {
		case m.GetRevoked():
			state = "REVOKED"
		case m.GetBehind() && a.GetStep() != "stable":
			state, behind = "BEHIND", append(behind, cmp.Or(m.GetName(), m.GetId()))
		}
		if m.GetLastSeen() != nil {
			seen = readable.Age(d.Now(), output.TimeFromInfo(m.GetLastSeen()))
		}
		w.Row(m.GetName(), m.GetKind(), state, seen, m.GetId())
	}
	if err := w.Flush(); err != nil || a.GetStep() == "stable" {
		return err
	}
	fmt.Fprintf(d.Stdout, "\nThe certificate authority is being rotated: %s.\n", map[string]string{
		"introducing": "machines learn to trust the new one", "renewing": "machines get certificates from the new one",
	}[a.GetStep()])
	next := output.TimeFromInfo(a.GetNextStep())
	switch {
	case next.After(d.Now()):
		fmt.Fprintf(d.Stdout, "The next step is at %s, so that clients have time to get the new certificate.\n", next.Local().Format("Mon 15:04"))
	case len(behind) > 0:
		fmt.Fprintf(d.Stdout, "The next step waits for %s. "+
			"If they never come back, leave them behind: mezzo admin authority rotate --skip-silent\n",
			strings.Join(behind[:min(len(behind), maxBehind)], ", "))
	}
	return nil
}

// maxBehind limits how many lagging machines the message below the table names. The table itself
// lists all of them.
const maxBehind = 5

const authorityRotateLong = `Replace the certificate authority (CA) that signs the certificates of the cluster's machines.
Nothing stops meanwhile: machines trust the old and the new CA until each of them has a new
certificate. Then the old CA and all earlier join tokens become invalid.

The rotation has two steps. Each takes at least the time of --notice, so that tokens from
before stay valid until they expire, and you can give identity/authority.crt, which has both
CA certificates, to programs that check the masters' certificates. If somebody has stolen the
CA's key, use --notice=0s.

The rotation also waits for machines that are switched off. ` + "`mezzo admin authority`" + ` shows them.`

const authorityRotateExample = `  mezzo admin authority rotate
  mezzo admin authority rotate --notice=0s --skip-silent`

func authorityRotateCommand(d cmdutil.Deps) *cobra.Command {
	var skipSilent bool
	var notice time.Duration
	cmd := &cobra.Command{
		Use: "rotate", Short: "Replace the certificate authority while the cluster runs",
		Long: authorityRotateLong, Example: authorityRotateExample, Args: cmdutil.NoArgs,
	}
	cmd.Flags().DurationVar(&notice, "notice", 24*time.Hour, "minimum `time` for each of the two steps")
	cmd.Flags().BoolVar(&skipSilent, "skip-silent", false, "don't wait for machines that don't answer; they have to join again")
	_ = cmd.RegisterFlagCompletionFunc("notice", cobra.NoFileCompletions)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		if notice < 0 {
			return failure.Invalid.Errorf("--notice %v: can't be negative", notice)
		}
		_, err := op.Call(ctx, &master.Call{
			Type:            master.Call_ROTATE_AUTHORITY.Enum(),
			RotateAuthority: &master.Call_RotateAuthority{SkipSilent: &skipSilent, Notice: durationpb.New(notice)},
		})
		if err != nil || o.JSON() {
			return err
		}
		fmt.Fprintln(d.Stdout, "the rotation has begun; `mezzo admin authority` shows its progress")
		return nil
	})
}

const authorityRevokeExample = `  mezzo admin authority revoke host7`

func authorityRevokeCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke MACHINE",
		Short: "Revoke a machine's access, for example after it was stolen",
		Long: `Refuse a machine from now on: masters and agents end its connections and accept none of its
certificates. Its agent becomes UNREACHABLE, and frameworks start its tasks elsewhere. A master
loses its vote in the replicated log first.

Agents refuse it the snapshots that they store. Only you can replace the credentials of a
bucket on S3, so the command prints those steps.

The machine can join again only with a join token. If it may have seen one, replace it with
` + "`mezzo token rotate`" + `. A master also knows the CA's private key: after the theft of a
master, use ` + "`mezzo admin authority rotate --notice=0s`" + `.

MACHINE is the host name of an agent, the address of a master, or the ID that
` + "`mezzo admin authority`" + ` shows, or its beginning. A machine that is no longer listed can be revoked
by its whole ID, which is the common name (CN) in its certificate.`,
		Example:           authorityRevokeExample,
		Args:              cmdutil.ArgCount("MACHINE: `mezzo admin authority` lists them", 1, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, certifiedMachines),
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		resp, err := op.Call(ctx, &master.Call{
			Type: master.Call_REVOKE_MACHINE.Enum(), RevokeMachine: &master.Call_RevokeMachine{Machine: &args[0]},
		})
		if err != nil {
			return err
		}
		m := resp.GetRevokeMachine().GetMachine()
		if o.JSON() {
			cmdutil.PrintExposure(ctx, d.Stderr, op, m.GetKind() == "master")
			return op.Print(m)
		}
		fmt.Fprintf(d.Stdout, "%s %s is revoked\n", cmp.Or(m.GetKind(), "machine"), cmp.Or(m.GetName(), m.GetId()))
		cmdutil.PrintExposure(ctx, d.Stdout, op, m.GetKind() == "master")
		return nil
	})
}

// certifiedMachines returns completions for machines that can be revoked.
func certifiedMachines(ctx context.Context, op *cmdutil.Operator, _ string) ([]cobra.Completion, error) {
	resp, err := op.Get(ctx, master.Call_GET_AUTHORITY)
	if err != nil {
		return nil, err
	}
	var out []cobra.Completion
	for _, m := range resp.GetGetAuthority().GetMachines() {
		if !m.GetRevoked() && m.GetId() != "" {
			out = append(out, cobra.CompletionWithDesc(cmp.Or(m.GetName(), m.GetId()), m.GetKind()))
		}
	}
	return out, nil
}

// TokenRotateCommand returns `mezzo token rotate`, which replaces a join token. joinCommand formats
// the command line with which a new machine joins, where kind is "agent" or "master", and masters is a
// list of addresses.
func TokenRotateCommand(d cmdutil.Deps, joinCommand func(kind, masters, token string) string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate [agent|master]",
		Short: "End all join tokens of one kind, and print a new one",
		Long: "End all join tokens for agents, or for masters, before they expire. Print the line with which a machine\n" +
			"joins during the next 24 hours. Machines that joined are not affected.",
		Example: "  mezzo token rotate\n  mezzo token rotate master",
		Args:    cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs), ValidArgs: []string{"agent", "master"},
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		kind := "agent"
		if len(args) > 0 {
			kind = args[0]
		}
		resp, err := op.Call(ctx, &master.Call{
			Type: master.Call_ROTATE_JOIN_TOKEN.Enum(), RotateJoinToken: &master.Call_RotateJoinToken{Kind: proto.String(kind)},
		})
		if err != nil {
			return err
		}
		if o.JSON() {
			return op.Print(resp.GetRotateJoinToken())
		}
		masters := o.Master // in case the master can't list them; the token must be printed anyway
		if leader, err := op.Get(ctx, master.Call_GET_MASTER); err == nil && len(leader.GetGetMaster().GetMasters()) > 1 {
			masters = strings.Join(slices.Sorted(slices.Values(leader.GetGetMaster().GetMasters())), ",")
		} else if a := leader.GetGetMaster().GetMasterInfo().GetAddress(); a != nil {
			masters = net.JoinHostPort(a.GetIp(), strconv.Itoa(int(a.GetPort())))
		}
		fmt.Fprintln(d.Stdout, joinCommand(kind, masters, resp.GetRotateJoinToken().GetToken()))
		return nil
	})
}
