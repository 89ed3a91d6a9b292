package network

import (
	"cmp"
	"context"
	"time"

	"mezzo/api/limits/ledger"
	"mezzo/internal/cadence"
	"mezzo/network/datapath"
	"mezzo/network/wiring"
)

// checkAddresses returns an error unless the account of a tenant may have another address. The masters keep the agent's last
// quarter spare, so this refuses a task only if they have no further block to give. The caller holds n.mu.
//
// Errors: errs.Exhausted.
func (n *Network) checkAddresses(tenant string) error {
	limit := ledger.Limit{
		What: "addresses of this agent's subnets", Each: ledger.Unlimited, Total: int64(n.kernel.addresses.pool.Size()), OpenToAnonymous: true,
		Fix: "run the task on another agent, or in a group, which shares one address",
	}
	account := wiring.Account(tenant)
	if all := int64(len(n.endpoints)); all < limit.Total { // a full pool has an error of its own
		return limit.Check(account, int64(n.plan.TasksOf(account)), all, 1)
	}
	return nil
}

// keepSharing stops the new flows of the accounts that have used up their part of the table of flows; see package wiring.
// It reads the flows only while the table is half full, and during at most half of the time.
func (n *Network) keepSharing(ctx context.Context) {
	var full map[wiring.Share]bool
	for took := time.Duration(0); rest(ctx, max(cadence.Next(n.round()), took)); {
		began, before := time.Now(), full
		flows, size := datapath.FlowTable()
		if flows > size/2 {
			n.enlargeFlowTable()
			_, size = datapath.FlowTable()
		}
		size = cmp.Or(n.cfg.MaxFlows, size)
		full = nil
		var counts *wiring.FlowCounts
		if size > 0 && flows > size/2 {
			counts = n.countFlows()
		}
		if counts != nil {
			full = counts.Full(size)
		}
		for share := range full {
			if !before[share] {
				n.log.Warn("an account has used up its tracked connections, and gets no new ones; net.netfilter.nf_conntrack_max sets the total",
					"account", share.Account, "through_published_ports", share.Visitors, "connections", counts.Flows[share], "total", size)
			}
		}
		if sweep := counts != nil && counts.Orphans > wiring.SmallShare(size); sweep || len(full)+len(before) > 0 {
			n.setFull(full, sweep)
		}
		took = time.Since(began)
	}
}

// enlargeFlowTable makes the table of flows larger if the tasks need that. If it can't, accounts share the table as it is.
func (n *Network) enlargeFlowTable() {
	n.mu.Lock()
	tasks := len(n.endpoints)
	n.mu.Unlock()
	if err := datapath.EnlargeFlowTable(tasks); err != nil {
		n.log.Debug("can't enlarge the table of tracked connections", "err", err)
	}
}

// countFlows counts all flows of the machine. It returns nil if the network is not started, or if that fails.
func (n *Network) countFlows() (counts *wiring.FlowCounts) {
	n.mu.Lock()
	if n.kernel != nil {
		counts = n.plan.NewFlowCounts()
	}
	n.mu.Unlock()
	if counts == nil {
		return nil
	}
	err := datapath.DeleteFlows(func(f wiring.Flow) bool {
		counts.Add(f)
		return false
	})
	if err != nil {
		n.log.Debug("counting the tracked connections failed", "err", err)
		return nil
	}
	return counts
}

// setFull tells the kernel which shares are used up. With sweep, it also deletes the flows of tasks that have ended, which
// would otherwise stay for days, and count against no account.
func (n *Network) setFull(full map[wiring.Share]bool, sweep bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kernel == nil {
		return
	}
	n.plan.SetFull(full)
	_ = n.commit() // an error is one of the problems
	if sweep {
		_ = n.kernel.addresses.sweep() // the next count tries again
	}
}
