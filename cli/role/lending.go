package role

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/quota"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// lendingFlags are the flags of `mezzo roles quota set` with which a role lends its guarantee.
type lendingFlags struct {
	lend         bool
	reclaimAfter time.Duration
}

func (l *lendingFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&l.lend, "lend", false, "let other roles borrow the idle part of the guarantee; --lend=false stops that")
	cmd.Flags().DurationVar(&l.reclaimAfter, "reclaim-after", 0, "how soon the role gets lent resources back, from 1s to 1h (default 30s)")
}

func (l *lendingFlags) changed(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("lend") || cmd.Flags().Changed("reclaim-after")
}

// apply sets the lending of config, whose guarantees are set. What the flags leave out stays as it is.
func (l *lendingFlags) apply(ctx context.Context, op *cmdutil.Operator, cmd *cobra.Command, config *quota.QuotaConfig) error {
	quotas, err := loadQuotas(ctx, op)
	if err != nil {
		return err
	}
	var after time.Duration
	if q := quotaOf(quotas, config.GetRole()); q != nil {
		after = q.reclaimAfter()
	}
	lend := l.lend
	if !cmd.Flags().Changed("lend") {
		lend = after > 0 && len(config.GetGuarantees()) > 0
	}
	hasTime := cmd.Flags().Changed("reclaim-after")
	switch {
	case !lend && hasTime:
		return errors.New("--reclaim-after applies only to a role that lends its guarantee: add --lend")
	case !lend:
		return nil
	case len(config.GetGuarantees()) == 0:
		return fmt.Errorf("role %q has no guarantee to lend: add --guarantee", config.GetRole())
	case hasTime:
		after = l.reclaimAfter
	}
	config.Lending = &quota.QuotaConfig_Lending{}
	if hasTime || after > 0 {
		config.Lending.ReclaimAfter = &v1.DurationInfo{Nanoseconds: proto.Int64(after.Nanoseconds())}
	}
	return nil
}

func (q *roleQuota) reclaimAfter() time.Duration {
	return time.Duration(q.ReclaimAfterSeconds * float64(time.Second)).Round(time.Millisecond)
}

// loanTable prints the roles that lend, borrow or reclaim. It prints nothing if there are none.
func loanTable(d cmdutil.Deps, list []*roleQuota) error {
	list = slices.DeleteFunc(slices.Clone(list), func(q *roleQuota) bool {
		return q.ReclaimAfterSeconds == 0 && len(q.Borrowed)+len(q.Reclaiming) == 0
	})
	if len(list) == 0 {
		return nil
	}
	if _, err := fmt.Fprintln(d.Stdout); err != nil {
		return err
	}
	w := output.NewTable(d.Stdout, "ROLE", "RECLAIMS AFTER", "LENT", "RECLAIMING", "BORROWED")
	for _, q := range list {
		after := ""
		if q.ReclaimAfterSeconds > 0 {
			after = q.reclaimAfter().String()
		}
		w.Row(q.Role, after, output.AmountsText(q.Lent), output.AmountsText(q.Reclaiming), output.AmountsText(q.Borrowed))
	}
	return w.Flush()
}
