package role

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/quota"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
	"mezzo/internal/spell"
)

// QuotaCommand returns `mezzo roles quota`. Its subcommands read quotas from /views/roles
// and change them with UPDATE_QUOTA.
func QuotaCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.Group(&cobra.Command{
		Use:     "quota",
		Short:   "Show and change the guarantees and limits of roles",
		Long:    "Show and change the guarantees and limits of roles. They apply to a role together with all\nroles below it.",
		Example: quotaSetExample + "\n  mezzo roles quota ls\n  mezzo roles quota rm eng",
	}, quotaListCommand(d), quotaGetCommand(d), quotaSetCommand(d), quotaRemoveCommand(d))
}

const quotaSetLong = `Set the guarantee of a role, its limit, or both. They apply to the role together with all
roles below it.

The guarantee is kept free for the role. The limit is the most that the role may use: 0
allows none, and unlisted resources are unlimited. A new guarantee or limit replaces the
whole old one. If you leave one out, it is unchanged; if you set it to '', it is removed.

Running tasks continue. Offers are rescinded if they conflict with the new quota. If the
cluster is too small for the guarantee, or the role already uses more than the limit, the
command fails, unless you add --force. So it does for an unknown team, role or resource.

Only preemptible jobs can borrow the part of the guarantee that the role leaves idle.

mem and disk are in MiB, or have a unit. Put quotes around amounts with a semicolon.`

const quotaSetExample = `  mezzo roles quota set eng --guarantee='cpus:10;mem:1024' --limit=cpus:20
  mezzo roles quota set eng --limit='cpus:20;mem:64GiB'
  mezzo roles quota set eng --guarantee=''`

func quotaSetCommand(d cmdutil.Deps) *cobra.Command {
	var guarantee, limit string
	var force bool
	cmd := &cobra.Command{
		Use:               "set ROLE",
		Short:             "Set the guarantee or the limit of a role, or both",
		Long:              quotaSetLong,
		Example:           quotaSetExample,
		Args:              cmdutil.ArgCount(cmdutil.MissingRole, 1, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, resolve.RoleNames),
	}
	cmd.Flags().StringVar(&guarantee, "guarantee", "", "`amounts` to keep free for the role; '' removes the guarantee")
	cmd.Flags().StringVar(&limit, "limit", "", "maximum `amounts` that the role may use; '' removes the limit")
	cmd.Flags().BoolVar(&force, "force", false, "set it even if the cluster can't satisfy it now, or lacks the role or a resource")
	for _, flag := range []string{"guarantee", "limit"} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.NoFileCompletions)
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		if !cmd.Flags().Changed("guarantee") && !cmd.Flags().Changed("limit") {
			return failure.Invalid.Errorf("quota of role %q: set --guarantee, --limit or both; see `%s --help`", args[0], cmd.CommandPath())
		}
		guarantees, guaranteeErr := parseAmounts("guarantee", guarantee)
		limits, limitErr := parseAmounts("limit", limit)
		if err := errors.Join(guaranteeErr, limitErr); err != nil {
			return failure.Invalid.Wrap(err)
		}
		quotas, err := loadQuotas(ctx, op)
		if err != nil {
			return err
		}
		// UPDATE_QUOTA always replaces both the guarantee and the limit, so the one without a flag is sent as it is.
		old := cmp.Or(quotaOf(quotas, args[0]), emptyQuota(args[0]))
		config := &quota.QuotaConfig{Role: &args[0], Guarantees: guarantees, Limits: limits}
		if !cmd.Flags().Changed("guarantee") {
			config.Guarantees = wireAmounts(old.Guarantee)
		}
		if !cmd.Flags().Changed("limit") {
			config.Limits = wireAmounts(old.Limit)
		}
		if !force {
			err = checkQuotaNames(ctx, op, config, old)
		}
		if err == nil {
			err = updateQuota(ctx, op, force, config)
		}
		if err != nil {
			return fmt.Errorf("set quota of role %q: %w", args[0], err)
		}
		// Empty flags may have removed the quota altogether, which is not an error.
		return printQuota(ctx, d, op, o, args[0], emptyQuota(args[0]))
	})
}

// updateQuota atomically replaces the quotas of the given roles. A config without guarantees and
// limits removes the role's quota.
func updateQuota(ctx context.Context, op *cmdutil.Operator, force bool, configs ...*quota.QuotaConfig) error {
	_, err := op.Call(ctx, &master.Call{
		Type:        master.Call_UPDATE_QUOTA.Enum(),
		UpdateQuota: &master.Call_UpdateQuota{Force: &force, QuotaConfigs: configs},
	})
	var status *client.Error
	if errors.As(err, &status) && status.Status == http.StatusConflict {
		return fmt.Errorf("%w; to set it anyway, add --force", err)
	}
	return err
}

// wireAmounts converts amounts to their protobuf form.
func wireAmounts(q map[string]float64) map[string]*v1.Value_Scalar {
	out := make(map[string]*v1.Value_Scalar, len(q))
	for name, v := range q {
		out[name] = &v1.Value_Scalar{Value: proto.Float64(v)}
	}
	return out
}

func quotaGetCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.OperatorCommand(d, &cobra.Command{
		Use:               "get ROLE",
		Short:             "Show the quota of a role and how much it uses",
		Example:           "  mezzo roles quota get eng",
		Args:              cmdutil.ArgCount(cmdutil.MissingRole, 1, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, quotaRoles),
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		return printQuota(ctx, d, op, o, args[0], nil)
	})
}

func quotaListCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.OperatorCommand(d, &cobra.Command{
		Use:   "ls",
		Short: "List all roles with a quota, and how much they use",
		Args:  cmdutil.NoArgs,
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		quotas, err := loadQuotas(ctx, op)
		if err != nil {
			return err
		}
		if o.JSON() {
			return op.PrintAny(quotas)
		}
		return quotaTable(d, quotas...)
	})
}

func quotaRemoveCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.OperatorCommand(d, &cobra.Command{
		Use:               "rm ROLE...",
		Short:             "Remove the quota of roles",
		Example:           "  mezzo roles quota rm eng",
		Args:              cmdutil.ArgCount(cmdutil.MissingRole, 1, math.MaxInt),
		ValidArgsFunction: cmdutil.CompleteArguments(d, math.MaxInt, quotaRoles),
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		quotas, err := loadQuotas(ctx, op)
		if err != nil {
			return err
		}
		var configs []*quota.QuotaConfig
		for _, name := range args {
			if quotaOf(quotas, name) == nil {
				return noQuotaError(name, quotas)
			}
			configs = append(configs, &quota.QuotaConfig{Role: &name})
		}
		if err := updateQuota(ctx, op, false /* force */, configs...); err != nil {
			return fmt.Errorf("remove quota: %w", err)
		}
		for _, name := range args {
			if o.JSON() {
				err = op.PrintAny(emptyQuota(name))
			} else {
				_, err = fmt.Fprintf(d.Stdout, "%s\tREMOVED\n", name)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// printQuota prints the quota of a role. If the role has no quota, it prints fallback, or returns an
// error if fallback is nil.
func printQuota(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options, name string, fallback *roleQuota) error {
	quotas, err := loadQuotas(ctx, op)
	if err != nil {
		return err
	}
	q := quotaOf(quotas, name)
	if q == nil {
		q = fallback
	}
	switch {
	case q == nil:
		return noQuotaError(name, quotas)
	case o.JSON():
		return op.PrintAny(q)
	}
	return quotaTable(d, q)
}

func quotaTable(d cmdutil.Deps, list ...*roleQuota) error {
	w := output.NewTable(d.Stdout, "ROLE", "GUARANTEE", "LIMIT", "CONSUMED")
	for _, q := range list {
		w.Row(q.Role, output.AmountsText(q.Guarantee), output.AmountsText(q.Limit), output.AmountsText(q.Consumed))
	}
	return w.Flush()
}

// loadQuotas returns the quota of all roles that have one.
func loadQuotas(ctx context.Context, op *cmdutil.Operator) ([]*roleQuota, error) {
	list, err := resolve.LoadRoles(ctx, op)
	quotas := []*roleQuota{} // not nil, so that -o json prints [] rather than null
	for _, r := range list {
		if q := quotaOfRole(&r); len(q.Guarantee)+len(q.Limit) > 0 {
			quotas = append(quotas, q)
		}
	}
	return quotas, err
}

func quotaOf(quotas []*roleQuota, name string) *roleQuota {
	if i := slices.IndexFunc(quotas, func(q *roleQuota) bool { return q.Role == name }); i >= 0 {
		return quotas[i]
	}
	return nil
}

// emptyQuota returns what is printed for a role whose quota has been removed.
func emptyQuota(name string) *roleQuota {
	return &roleQuota{name, views.Quota{Guarantee: map[string]float64{}, Limit: map[string]float64{}, Consumed: map[string]float64{}}}
}

// noQuotaError is the error for a role without quota.
func noQuotaError(name string, quotas []*roleQuota) error {
	var names []string
	for _, q := range quotas {
		names = append(names, q.Role)
	}
	if guess := spell.Closest(name, names); guess != "" {
		return &cmdutil.GuessError{Err: failure.NotFound.Errorf("role %q: has no quota; %s`mezzo roles quota ls` lists all",
			name, cmdutil.DidYouMean(guess)), Guess: guess}
	}
	return failure.NotFound.Errorf("role %q: has no quota; `mezzo roles quota ls` lists all roles with a quota", name)
}

// quotaRoles is a completer for the roles that have a quota.
func quotaRoles(ctx context.Context, op *cmdutil.Operator, _ string) ([]cobra.Completion, error) {
	quotas, err := loadQuotas(ctx, op)
	var out []cobra.Completion
	for _, q := range quotas {
		out = append(out, q.Role)
	}
	return out, err
}
