package core

// This file limits each principal's share of the core's nested containers, updates and completed tasks (see package ledger).

import (
	"google.golang.org/protobuf/proto"

	"mezzo/api/bounds"
	"mezzo/api/ids"
	"mezzo/api/ledger"
	v1 "mezzo/api/mesos/v1"
)

var (
	// Nested containers need no resources of their own, but each has a shim and a logger.
	nestedLimit = ledger.Limit{
		What: "nested containers on this agent", Each: ledger.Unlimited, Total: 2048, OpenToAnonymous: true,
		Fix: "remove those that ended with REMOVE_CONTAINER",
	}
	// A principal's limit is twice a framework's, so a framework that acknowledges nothing does not block the principal's others.
	pendingBytesLimit = ledger.Limit{
		What: "unacknowledged updates on this agent", Unit: ledger.Bytes, OpenToAnonymous: true, Fix: "acknowledge them",
		Each: 2 * int64(bounds.Pending.Bytes), Total: 8 * int64(bounds.Pending.Bytes),
	}
	pendingCountLimit = ledger.Limit{
		What: "unacknowledged updates on this agent", OpenToAnonymous: true, Fix: "acknowledge them",
		Each: 2 * int64(bounds.Pending.Elements), Total: 8 * int64(bounds.Pending.Elements),
	}
)

// Principal returns the principal of a live framework, or "".
func (c *Core) Principal(id ids.FrameworkID) string {
	if f := c.findFramework(id); f != nil {
		return f.info.GetPrincipal()
	}
	return ""
}

// PrincipalIn returns the principal of the task or executor in a container, or "".
func (c *Core) PrincipalIn(id ids.ContainerID) string {
	if e := c.taskIn(id); e != nil {
		return e.framework.info.GetPrincipal()
	}
	if x := c.executorIn(id); x != nil {
		return x.framework.info.GetPrincipal()
	}
	return ""
}

// checkNestedShare returns an error unless the principal of a container may nest another one in it.
//
// Errors: errs.Exhausted.
func (c *Core) checkNestedShare(outermost ids.ContainerID) error {
	pool := ledger.NewPool(nestedLimit)
	for _, n := range c.nested.All() {
		if n.Parent != "" {
			pool.Add(c.PrincipalIn(n.Outermost), 1)
		}
	}
	return pool.Check(c.PrincipalIn(outermost), 1)
}

// checkPending refuses an update if its framework or its principal has too many that are not acknowledged.
//
// Errors: errs.Exhausted.
func (e *taskEntry) checkPending(frameworks []*framework, s *v1.TaskStatus) error {
	counts, sizes := ledger.NewPool(pendingCountLimit), ledger.NewPool(pendingBytesLimit)
	size := proto.Size(s)
	for _, f := range frameworks {
		count, bytes := 0, 0
		for _, o := range f.tasks {
			count += o.stream.Pending()
			bytes += o.stream.Bytes()
		}
		if f == e.framework {
			if err := bounds.Pending.CheckTotal(count+1, bytes+size); err != nil {
				return err
			}
		}
		counts.Add(f.info.GetPrincipal(), int64(count))
		sizes.Add(f.info.GetPrincipal(), int64(bytes))
	}
	if err := counts.Check(e.framework.info.GetPrincipal(), 1); err != nil {
		return err
	}
	return sizes.Check(e.framework.info.GetPrincipal(), int64(size))
}

// ofLargestPrincipal sums the sizes by principal, and returns the frameworks of the principal with the greatest sum, in order.
func ofLargestPrincipal(all []*framework, size func(*framework) int) (own []*framework) {
	sums, most := map[string]int{}, 0
	for _, f := range all {
		sums[f.info.GetPrincipal()] += size(f)
		most = max(most, sums[f.info.GetPrincipal()])
	}
	for _, f := range all {
		principal := f.info.GetPrincipal()
		if sums[principal] == most && (own == nil || principal == own[0].info.GetPrincipal()) {
			own = append(own, f)
		}
	}
	return own
}
