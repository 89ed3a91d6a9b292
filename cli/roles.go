package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"mezzo/client"
)

// role is an entry in the response of the master's /roles endpoint, reduced to the fields that the
// commands use. The maps are keyed by resource name.
type role struct {
	Name       string
	Weight     float64
	Frameworks []string
	Allocated  map[string]float64
	Offered    map[string]float64
	Reserved   map[string]float64
	Quota      *roleQuota // nil or empty if the role has no quota
	Share      *roleShare // nil if the role uses no resources
}

// roleQuota is the quota of a role together with the roles below it.
type roleQuota struct {
	Role      string             `json:"role"`
	Guarantee map[string]float64 `json:"guarantee"`
	Limit     map[string]float64 `json:"limit"`
	Consumed  map[string]float64 `json:"consumed"`

	ReclaimAfter float64            `json:"reclaim_after_seconds,omitempty"` // 0 unless the role lends its guarantee
	Lent         map[string]float64 `json:"lent,omitempty"`
	Borrowed     map[string]float64 `json:"borrowed,omitempty"`
	Reclaiming   map[string]float64 `json:"reclaiming,omitempty"`
}

// roleShare describes the dominant resource of a role: the one of which it uses the largest
// fraction. Total is the amount in the whole cluster.
type roleShare struct {
	Resource    string
	Used, Total float64
}

// loadRoles returns all roles, sorted by name, and the raw JSON response.
func loadRoles(ctx context.Context, op *operator) (list []role, raw []byte, err error) {
	if raw, err = op.client.Read(ctx, client.Request{Path: "/roles"}); err != nil {
		return nil, nil, err
	}
	var answer struct{ Roles []role }
	if err := json.Unmarshal(raw, &answer); err != nil {
		return nil, nil, fmt.Errorf("read /roles: the server is not a master: %w", err)
	}
	return answer.Roles, raw, nil
}

func rolesCommand(d Deps) *cobra.Command {
	return operatorCommand(d, &cobra.Command{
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
	}, func(ctx context.Context, op *operator, o *options, _ []string) error {
		list, raw, err := loadRoles(ctx, op)
		if err != nil {
			return err
		}
		if o.json() {
			return op.printJSON(raw)
		}
		w := newTable(d.Stdout, "ROLE", "WEIGHT", "FRAMEWORKS", "SHARE", "GUARANTEE", "LIMIT", "CONSUMED", "ALLOCATED", "OFFERED", "RESERVED")
		var quotas []*roleQuota
		for _, r := range list {
			var q roleQuota
			if r.Quota != nil {
				q = *r.Quota
			}
			quotas = append(quotas, &q)
			w.row(r.Name, weightText(r.Weight), strconv.Itoa(len(r.Frameworks)), shareText(r.Share),
				amountsText(q.Guarantee), amountsText(q.Limit), amountsText(q.Consumed),
				amountsText(r.Allocated), amountsText(r.Offered), amountsText(r.Reserved))
		}
		if err := w.flush(); err != nil {
			return err
		}
		return loanTable(d, quotas)
	})
}

func shareText(s *roleShare) string {
	if s == nil {
		return ""
	}
	return percent(s.Used/s.Total) + " " + s.Resource
}

func weightText(w float64) string { return strconv.FormatFloat(w, 'f', -1, 64) }
