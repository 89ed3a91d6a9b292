package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"mezzo/api/limits/ledger"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
)

// LimitsCommand returns `mezzo admin limits`, which shows what accounts use of the masters.
func LimitsCommand(d cmdutil.Deps) *cobra.Command {
	const long = `Everything that the masters store or do for a team, or for a user outside any team, is charged
to its account. You see your own accounts, and an admin sees all. A limit that an account
does not use has no row. For a limit per second, USED is the spent part of two minutes' worth.

An admin changes the limits with the masters' --account_limits: see docs/reference/limits.md.`
	list := cmdutil.OperatorCommand(d, &cobra.Command{
		Use:     "ls",
		Short:   "List what each account uses, and its limits",
		Long:    long,
		Example: "  mezzo admin limits ls",
		Args:    cmdutil.NoArgs,
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		var report ledger.Report
		body, err := op.Client.Read(ctx, client.Request{Path: ledger.Path})
		if err == nil {
			err = json.Unmarshal(body, &report)
		}
		if err != nil {
			return fmt.Errorf("list the limits: %w", err)
		}
		if o.JSON() {
			return op.PrintAny(report)
		}
		return limitsTable(d, report)
	})
	return cmdutil.Group(&cobra.Command{
		Use:     "limits",
		Short:   "Show what teams and accounts use of the masters",
		Long:    long,
		Example: "  mezzo admin limits ls",
	}, list)
}

func limitsTable(d cmdutil.Deps, report ledger.Report) error {
	w := output.NewTable(d.Stdout, "ACCOUNT", "LIMIT", "USED", "ALLOWED", "USED BY ALL", "TOTAL")
	for _, u := range report.Uses {
		amount := ledger.Unit(u.Unit).Format
		bound := func(n *int64) string { return amount(*cmp.Or(n, new(int64(ledger.Unlimited)))) }
		w.Row(cmp.Or(u.Account, "(no account)"), u.Limit, amount(u.Used), bound(u.Allowed), amount(u.UsedByAll), bound(u.Total))
	}
	return w.Flush()
}
