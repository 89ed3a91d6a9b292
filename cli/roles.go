package cli

import (
	"cmp"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"mezzo/api/views"
)

// roleQuota is the quota of a role together with the roles below it.
type roleQuota struct {
	Role string `json:"role"`
	views.Quota
}

// quotaOfRole returns the quota of r. If r has none, only its consumption is set.
func quotaOfRole(r *views.Role) *roleQuota {
	return &roleQuota{r.Name, *cmp.Or(r.Quota, &views.Quota{Consumed: r.Consumed, Borrowed: r.Borrowed})}
}

// loadRoles returns all roles, sorted by name.
func loadRoles(ctx context.Context, op *operator) ([]views.Role, error) {
	list, err := readList[views.Role](ctx, op, "roles", nil, everything)
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

func rolesCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "roles",
		Short: "List roles with their weight, share, quota and resources",
		Long: `List roles with their weight, share, quota and resources.

SHARE is the role's largest share of any resource of the cluster. Among roles with the
same parent, the one with the smallest share for its weight gets the next offer. CONSUMED
is what counts against the role's guarantee and limit. SHARE and CONSUMED include the
roles below; ALLOCATED, OFFERED and RESERVED do not.

If roles lend or borrow, a second table shows how much: see mezzo quota set --help.`,
		Example: "  mezzo roles",
		Args:    noArgs,
	}
	var rows listFlags
	rows.add(cmd, views.MaxLimit)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, _ []string) error {
		list, err := readRows[views.Role](ctx, op, rows, "roles", nil)
		if err != nil {
			return err
		}
		return printList(op, o, "roles", list, func(roles []views.Role) error { return rolesTable(d, roles) })
	})
}

func rolesTable(d Deps, roles []views.Role) error {
	w := newTable(d.Stdout, "ROLE", "WEIGHT", "FRAMEWORKS", "SHARE", "GUARANTEE", "LIMIT", "CONSUMED", "ALLOCATED", "OFFERED", "RESERVED")
	var quotas []*roleQuota
	for _, r := range roles {
		q, share := quotaOfRole(&r), ""
		quotas = append(quotas, q)
		if s := r.Dominant; s != nil {
			share = percent(s.Used/s.Total) + " " + s.Resource
		}
		w.row(r.Name, weightText(r.Weight), strconv.Itoa(r.Frameworks), share,
			amountsText(q.Guarantee), amountsText(q.Limit), amountsText(q.Consumed),
			amountsText(amountsByName(r.Allocated)), amountsText(amountsByName(r.Offered)), amountsText(amountsByName(r.Reserved)))
	}
	if err := w.flush(); err != nil {
		return err
	}
	return loanTable(d, quotas)
}

func weightText(w float64) string { return strconv.FormatFloat(w, 'f', -1, 64) }
