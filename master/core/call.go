package core

import (
	"fmt"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/v1/allocator"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/reasons"
	"mezzo/master/framework"
)

// schedulerCall dispatches a call of the scheduler API. It returns an error if the call is invalid
// or does not belong to the framework's current subscription. It is not an error if the offers or
// tasks that a call names no longer exist. For example, a framework that accepts a rescinded offer
// gets a status update for each task, and declining such an offer has no effect.
func (c *Core) schedulerCall(ev SchedulerCall) error {
	call := ev.Call
	if call.GetType() == scheduler.Call_SUBSCRIBE {
		d, err := c.describeSubscription(ev)
		if err != nil {
			c.emit(CloseFramework{ev.Stream})
			return err
		}
		if err := c.checkFirstRoles(ev, d); err != nil {
			c.failStream(ev.Stream, errs.Text(err))
			return nil
		}
		c.subscribe(ev.Stream, d)
		return nil
	}
	id := ids.FrameworkID(call.GetFrameworkId().GetValue())
	f := c.frameworks.Get(id)
	if f == nil {
		return invalid("framework %q cannot be found", id)
	}
	f.Counts.Calls++
	switch {
	case !f.Connected:
		return reasons.With(reasons.NotSubscribed, fmt.Errorf("framework %s is not subscribed: %w", id, errs.Conflict))
	case ev.Stream == "":
		return invalid("header Mesos-Stream-Id is missing")
	case ev.Stream != f.Stream:
		return invalid("header Mesos-Stream-Id is %q, but framework %s has subscribed with another stream", ev.Stream, id)
	case ev.Unchecked: // The shell could not authorize the call: the stream has closed, but StreamClosed has not arrived yet.
		return reasons.With(reasons.NotSubscribed, fmt.Errorf("framework %s has closed its stream: %w", id, errs.Conflict))
	}
	if counter, ok := callCounters[call.GetType()]; ok {
		c.counts[counter]++
	}
	switch call.GetType() {
	case scheduler.Call_TEARDOWN:
		c.emit(CloseFramework{f.Stream})
		c.removeFramework(f)
	case scheduler.Call_ACCEPT:
		c.refuseOversized(f, ev.oversized)
		c.accept(f, ev)
	case scheduler.Call_DECLINE:
		c.decline(f, call.GetDecline())
	case scheduler.Call_REVIVE:
		c.setSuppressed(f, call.GetRevive().GetRoles(), false /* suppress */)
	case scheduler.Call_SUPPRESS:
		c.setSuppressed(f, call.GetSuppress().GetRoles(), true /* suppress */)
	case scheduler.Call_KILL:
		c.kill(f, call.GetKill())
	case scheduler.Call_ACKNOWLEDGE:
		c.acknowledge(f, call.GetAcknowledge())
	case scheduler.Call_RECONCILE:
		c.reconcile(f, call.GetReconcile().GetTasks())
	case scheduler.Call_REQUEST:
		return c.request(f, ev.prepared)
	case scheduler.Call_MESSAGE:
		c.messageExecutor(f, call.GetMessage())
	case scheduler.Call_SHUTDOWN:
		c.shutdownExecutor(f, call.GetShutdown())
	case scheduler.Call_RECONCILE_OPERATIONS:
		c.sendOperationStatuses(c.operations.Reconcile(f.ID, call.GetReconcileOperations(), c.roster.Get))
	case scheduler.Call_ACKNOWLEDGE_OPERATION_STATUS:
		c.acknowledgeOperationStatus(f, call.GetAcknowledgeOperationStatus())
	case scheduler.Call_ACCEPT_INVERSE_OFFERS:
		accept := call.GetAcceptInverseOffers()
		c.answerInverseOffers(f, allocator.InverseOfferStatus_ACCEPT, accept.GetInverseOfferIds(), accept.GetFilters())
	case scheduler.Call_DECLINE_INVERSE_OFFERS:
		decline := call.GetDeclineInverseOffers()
		c.answerInverseOffers(f, allocator.InverseOfferStatus_DECLINE, decline.GetInverseOfferIds(), decline.GetFilters())
	case scheduler.Call_UPDATE_FRAMEWORK:
		return c.updateFramework(f, ev)
	default:
		return fmt.Errorf("call %v: %w", call.GetType(), errs.Unsupported)
	}
	return nil
}

// callCounters maps each call type to the metric that counts it. ACCEPT is missing because accept
// counts its LAUNCH operations instead.
var callCounters = map[scheduler.Call_Type]Counter{
	scheduler.Call_TEARDOWN:                     MessagesUnregisterFramework,
	scheduler.Call_DECLINE:                      MessagesDeclineOffers,
	scheduler.Call_REVIVE:                       MessagesReviveOffers,
	scheduler.Call_SUPPRESS:                     MessagesSuppressOffers,
	scheduler.Call_KILL:                         MessagesKillTask,
	scheduler.Call_ACKNOWLEDGE:                  MessagesStatusUpdateAcknowledgement,
	scheduler.Call_RECONCILE:                    MessagesReconcileTasks,
	scheduler.Call_RECONCILE_OPERATIONS:         MessagesReconcileOperations,
	scheduler.Call_REQUEST:                      MessagesResourceRequest,
	scheduler.Call_MESSAGE:                      MessagesFrameworkToExecutor,
	scheduler.Call_ACKNOWLEDGE_OPERATION_STATUS: MessagesOperationStatusUpdateAcknowledgement,
}

// dropCall logs and counts a call that has no effect. pairs are alternating keys and values for the log line.
func (c *Core) dropCall(l Level, f *framework.Member, why string, pairs ...string) {
	c.counts[DroppedMessages]++
	c.trace(l, why, append([]string{"framework_id", string(f.ID)}, pairs...)...)
}

// setSuppressed handles the calls SUPPRESS and REVIVE. SUPPRESS stops offers for the
// given roles, or for all roles if the list is empty. REVIVE resumes them and clears the framework's
// refusals. If any role is not one of the framework's, the whole call has no effect, as in Mesos. A refused role
// counts as the framework's.
func (c *Core) setSuppressed(f *framework.Member, named []string, suppress bool) {
	roles := f.WithoutRefused(named)
	if len(named) > 0 && len(roles) == 0 { // An empty list would mean all roles.
		f.SuppressWanted(named, suppress)
		return
	}
	if err := c.alloc.Suppress(f.ID, roles, suppress); err != nil {
		c.dropCall(Warn, f, "role is not one of the framework's", "err", errs.Text(err))
		return
	}
	f.Suppress(roles, suppress)
	f.SuppressWanted(named, suppress)
	if !suppress {
		c.inverse.AskAgain(f.ID)  // REVIVE also clears the refusals of inverse offers.
		c.cycle.RequestAll(c.now) // Schedule an allocation cycle over all agents.
	}
}

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}

// setOf returns names as a set. A framework can have so many roles that a linear search for each of
// them would take minutes.
func setOf(names []string) map[string]bool {
	set := make(map[string]bool)
	for _, n := range names {
		set[n] = true
	}
	return set
}
