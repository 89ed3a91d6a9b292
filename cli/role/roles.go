package role

import (
	"cmp"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// roleQuota is the quota of a role together with the roles below it.
type roleQuota struct {
	Role string `json:"role"`
	views.Quota
}

// quotaOfRole returns the quota of r. If r has none, only its consumption is set.
func quotaOfRole(r *views.Role) *roleQuota {
	return &roleQuota{r.Name, *cmp.Or(r.Quota, &views.Quota{Consumed: r.Consumed})}
}

// Command returns `mezzo roles`.
func Command(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "roles",
		Short: "List roles with their share and resources; set their quotas and weights",
		Long: `List roles with their weight, share, quota and resources.

SHARE is the role's largest share of any resource of the cluster. Among roles with the
same parent, the one with the smallest share for its weight gets the next offer. CONSUMED
is what counts against the role's guarantee and limit. SHARE and CONSUMED include the
roles below; ALLOCATED, OFFERED and RESERVED do not.`,
		Example: "  mezzo roles\n  mezzo roles quota set eng --guarantee=cpus:10\n  mezzo roles weights set eng=2",
		Args:    cmdutil.NoArgs,
	}
	var rows cmdutil.ListFlags
	rows.Add(cmd, views.MaxLimit)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		list, err := cmdutil.ReadRows[views.Role](ctx, op, rows, "roles", nil)
		if err != nil {
			return err
		}
		return cmdutil.PrintList(op, o, "roles", list, func(roles []views.Role) error { return rolesTable(d, roles) })
	})
}

func rolesTable(d cmdutil.Deps, roles []views.Role) error {
	w := output.NewTable(d.Stdout, "ROLE", "WEIGHT", "FRAMEWORKS", "SHARE", "GUARANTEE", "LIMIT", "CONSUMED", "ALLOCATED", "OFFERED",
		"RESERVED")
	for _, r := range roles {
		q, share := quotaOfRole(&r), ""
		if s := r.Dominant; s != nil {
			share = readable.Percent(s.Used/s.Total) + " " + s.Resource
		}
		w.Row(r.Name, weightText(r.Weight), strconv.Itoa(r.Frameworks), share,
			output.AmountsText(q.Guarantee), output.AmountsText(q.Limit), output.AmountsText(q.Consumed),
			output.AmountsText(output.AmountsByName(r.Allocated)), output.AmountsText(output.AmountsByName(r.Offered)),
			output.AmountsText(output.AmountsByName(r.Reserved)))
	}
	return w.Flush()
}

func weightText(w float64) string { return strconv.FormatFloat(w, 'f', -1, 64) }
