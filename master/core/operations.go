package core

import (
	"cmp"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/link"
	"mezzo/master/framework"
	"mezzo/master/operation"
	"mezzo/master/proof"
)

// convert applies a resource-transforming operation, such as RESERVE or CREATE, from an ACCEPT call.
// It takes the input from acc.remaining, the unused rest of the accepted offers. It puts the result
// back there, so that later operations of the same call can use it.
func (c *Core) convert(acc *acceptance, op *v1.Offer_Operation) {
	f, a := acc.framework, acc.agent
	if err := acc.spendOnAgent(a.work.Count() + a.offers.Len()); err != nil {
		c.refuseOperation(f, op, errs.Text(err))
		return
	}
	c.allocateShared(acc)
	conversion, err := operation.ParseFor(operation.Caller{
		Role:         acc.role,
		Principal:    f.Info.GetPrincipal(),
		SharesVolume: f.Has(v1.FrameworkInfo_Capability_SHARED_RESOURCES),
	}, op)
	if err == nil {
		acc.work += a.Total.Len() * (conversion.From.Volumes().Len() + conversion.To.Volumes().Len()) // each volume is searched for
		err = operation.CheckVolumes(op, a.Total, conversion, a.work.UserOf)
	}
	// The framework may change a volume only if it is authorized for the principal that created the volume.
	if err == nil && op.GetType() != v1.Offer_Operation_DESTROY { // DESTROY has its own authorization rules.
		err = acc.creators.Check(conversion.From, &acc.volumes)
	}
	if err == nil && !acc.remaining.Contains(conversion.From) {
		err = invalid("%v takes %v, but only %v is left of the offers", op.GetType(), brief(conversion.From), acc.left())
	}
	if err == nil {
		err = operation.CheckSize(op, a.Total, conversion)
	}
	if err == nil && c.cfg.isClosed() {
		acc.work += a.Total.Len() * encodeWork
		err = operation.CheckCount(c.cfg.Limits.Limit(ledger.Reservations), f.Info.GetPrincipal(), a.Total, conversion)
	}
	if err == nil {
		err = acc.checkPorts(c, conversion.From)
	}
	if err == nil {
		err = c.checkUnanswered(acc, conversion.To.Len())
	}
	if err == nil {
		err = cmp.Or(c.operations.Check(f.ID, op), c.checkAttestation(a))
	}
	if err == nil {
		c.rescindDestroyed(a, op, conversion)
		err = c.alloc.Convert(a.ID, f.ID, conversion)
	}
	if err != nil {
		c.refuseOperation(f, op, errs.Text(err))
		return
	}
	c.startOperation(f.ID, a, op, conversion)
	acc.volumes = operation.Volumes{Total: a.Total}
	acc.remaining.MustSub(conversion.From)
	acc.remaining.Add(conversion.To)
	acc.ports.Convert(conversion)
	// Each accepted offer can contain a copy of a shared volume, and DESTROY consumes only one.
	// Return the other copies to the allocator, so that later operations can't use them.
	if destroyed := acc.remaining.Resources().Shared().Filter(conversion.From.HasVolume); !destroyed.IsEmpty() {
		c.release(f.ID, a.ID, destroyed, 0)
		acc.remaining.MustSub(destroyed)
	}
}

// operateByOperator applies an operator's operation to an agent's unused resources. If the resources
// are on offer, it rescinds offers, newest first, until enough are free.
func (c *Core) operateByOperator(ev Operate) error {
	a := c.agents[ev.Agent]
	if a == nil || !a.Connected {
		return invalid("agent %q is not registered, or not connected", ev.Agent)
	}
	conversion, err := operation.Parse(ev.Operation)
	if err != nil {
		return err
	}
	conversion = operation.Unallocated(conversion)
	for r := range conversion.To.All() {
		if ev.Operation.GetType() == v1.Offer_Operation_RESERVE && !c.policy.Allows(r.ReservedTo()) {
			return invalid("role %q is not one of the master's --roles", r.ReservedTo())
		}
	}
	if err := operation.CheckVolumes(ev.Operation, a.Total, conversion, a.work.UserOf); err != nil {
		return err
	}
	if err := cmp.Or(operation.CheckSize(ev.Operation, a.Total, conversion), c.checkAttestation(a)); err != nil {
		return fmt.Errorf("agent %s: %w", a.ID, err)
	}
	c.rescindDestroyed(a, ev.Operation, conversion)
	c.gangs.Release(c.now)
	err = c.alloc.Convert(a.ID, "", conversion) // Without a framework, it converts free resources.
	for o := a.offers.NewestWith(conversion.From); err != nil && o != nil; o = a.offers.NewestWith(conversion.From) {
		c.rescind(o)
		err = c.alloc.Convert(a.ID, "", conversion)
	}
	if err != nil {
		return err
	}
	c.startOperation("", a, ev.Operation, conversion)
	c.cycle.Request(c.now, a.ID)
	return nil
}

// checkAttestation returns an error if the agent's attestation is full and can't be pruned yet. If an UNRESERVE got lost, pruning
// would drop a reservation that the agent still has, and the master would refuse the agent when it reregisters.
// The error applies to every account's operations, so that no tenant can keep the agent from catching up.
func (c *Core) checkAttestation(a *agent) error {
	if a.unconfirmed == "" || !proof.IsFull(c.roster.Get(a.ID).Attestation, a.Total) {
		return nil
	}
	return fmt.Errorf("the agent has yet to confirm earlier operations; try again in a few seconds: %w", errs.Exhausted)
}

// rescindDestroyed rescinds all offers of the volumes that a DESTROY removes. A shared volume can be in
// offers to several frameworks.
func (c *Core) rescindDestroyed(a *agent, op *v1.Offer_Operation, conversion resources.Conversion) {
	if op.GetType() != v1.Offer_Operation_DESTROY {
		return
	}
	destroyed := conversion.From.Volumes()
	for _, o := range a.offers.Sorted() {
		if !o.Resources.Volumes().Filter(destroyed.HasVolume).IsEmpty() {
			c.rescind(o)
		}
	}
}

// startOperation sends an operation to agent a. The allocator has already applied it. f is empty
// for an operator's operation.
func (c *Core) startOperation(f ids.FrameworkID, a *agent, op *v1.Offer_Operation, conversion resources.Conversion) {
	conversion = operation.Unallocated(conversion)
	total, err := conversion.Apply(a.Total)
	must(err)
	c.offers.Grow(&a.offers, max(0, total.Len()-a.Total.Len()))
	if l := c.roster.Get(a.ID).Attestation; l != nil {
		c.roster.SetAttestation(a.ID, proof.AfterOperation(l, a.Total, total, a.unconfirmed == ""))
	}
	a.Total = total // a.Info keeps what the agent had when it registered.
	o := c.operations.Start(f, a.ID, op)
	a.unconfirmed = o.UUID
	c.sendAgent(a, o.ApplyMessage(conversion))
	c.trace(Info, "operation applied", "type", op.GetType().String(), "framework_id", string(f), "agent_id", string(a.ID),
		"from", conversion.From.String(), "to", conversion.To.String())
}

// operationUpdate handles an agent's status update for an operation. The master applies operations
// optimistically, when it sends them. If one then fails, the master's view of the agent's resources
// is wrong, and it may have offered resources that do not exist. It therefore disconnects the agent,
// which reports its actual resources when it reregisters.
func (c *Core) operationUpdate(a *agent, m *link.OperationUpdate) {
	wasPending := c.operations.IsPending(a.ID, m.GetUuid())
	if string(m.GetUuid()) == a.unconfirmed {
		a.unconfirmed = ""
	}
	c.applyOperationUpdate(a, m)
	if why := m.GetStatus().GetMessage(); wasPending && m.GetStatus().GetState() == v1.OperationState_OPERATION_FAILED {
		c.trace(Warn, "operation failed", "agent_id", string(a.ID), "reason", why)
		c.emit(CloseAgent{a.conn, fmt.Errorf("operation failed: %s: %w", why, errs.Conflict)})
		c.agentDisconnected(a.conn)
	}
}

// applyOperationUpdate stores an operation's new status. A status that needs no acknowledgement ends
// the operation. Any other is forwarded to the framework, or acknowledged by the master if the
// framework has ended or is not expected back. If the framework is unknown but may still subscribe,
// the master does neither, and the agent resends the status.
func (c *Core) applyOperationUpdate(a *agent, m *link.OperationUpdate) {
	o := c.operations.Update(a.ID, m)
	if o == nil {
		c.trace(Warn, "update of an unknown operation ignored", "agent_id", string(a.ID))
		return
	}
	switch f := c.frameworks.Get(o.Framework); {
	case !o.AwaitsAcknowledgement():
		c.removeOperation(o)
	case a.endedFrameworks[o.Framework] && o.Info.GetType() == v1.Offer_Operation_UNKNOWN:
		// A framework with this ID has ended, and a new one may be reusing the ID. The type UNKNOWN
		// means that this master did not start o, but learned of it from the agent. So o belongs to the
		// ended framework, and its status must not reach the new one.
		c.finishOperation(o)
	case f != nil:
		status := proto.CloneOf(m.GetStatus())
		status.AgentId = a.ID.Proto()
		c.send(f, operationEvent(status))
	case c.frameworks.IsCompleted(o.Framework) || c.isOrphan(o):
		c.finishOperation(o)
	}
}

// removeOperation forgets an operation, which may complete the drain of its agent.
func (c *Core) removeOperation(o *operation.Operation) {
	c.operations.Remove(o)
	c.queueIfDrained(c.agents[o.Agent])
}

// finishOperation acknowledges the newest status of an operation to its agent, and removes it.
func (c *Core) finishOperation(o *operation.Operation) {
	c.removeOperation(o)
	c.sendAgent(c.agents[o.Agent], o.AcknowledgeMessage())
}

// acknowledgeOperationStatus performs ACKNOWLEDGE_OPERATION_STATUS.
func (c *Core) acknowledgeOperationStatus(f *framework.Member, call *scheduler.Call_AcknowledgeOperationStatus) {
	o := c.operations.Acknowledged(f.ID, call)
	if o == nil {
		c.counts[InvalidOperationStatusUpdateAcknowledgements]++
		c.dropCall(Debug, f, "acknowledgement of an unknown operation dropped", "operation_id", call.GetOperationId().GetValue())
		return
	}
	c.counts[ValidOperationStatusUpdateAcknowledgements]++
	c.finishOperation(o)
}

// orphanTimeout is how long a new master waits for the framework of an operation to subscribe.
// After that the operation is an orphan: the master acknowledges its statuses.
//
// Source: Mesos, MIN_WAIT_BEFORE_ORPHAN_OPERATION_ADOPTION.
const orphanTimeout = 10 * time.Minute

// isOrphan reports whether the framework of an operation is still unknown after this master has led
// for orphanTimeout. An operator's operation has no framework, and is never an orphan.
func (c *Core) isOrphan(o *operation.Operation) bool {
	return o.Framework != "" && c.frameworks.Get(o.Framework) == nil && c.now.Sub(c.start.at) >= orphanTimeout
}

// acknowledgeOrphans acknowledges the statuses of all orphans.
func (c *Core) acknowledgeOrphans() {
	for _, o := range c.operations.All() {
		if c.isOrphan(o) && o.AwaitsAcknowledgement() {
			c.finishOperation(o)
		}
	}
}

// sendOperationStatuses sends statuses that need no acknowledgement to the frameworks that still exist.
func (c *Core) sendOperationStatuses(notices []operation.Notice) {
	for _, n := range notices {
		if f := c.frameworks.Get(n.Framework); f != nil {
			c.send(f, operationEvent(n.Status))
		}
	}
}
