package core

import (
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/allocator"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/readable"
	"mezzo/api/wire/grant"
	"mezzo/master/framework"
	"mezzo/master/offer"
	"mezzo/master/operation"
	"mezzo/master/routing"
	"mezzo/master/vacancy"
	"mezzo/master/workload"
)

// This file handles ACCEPT calls. The resources of the accepted offers are pooled in an acceptance.
// The call's operations consume them in order, and the remainder is released to the allocator:
//
//	accept ─▶ operate ─┬▶ launchTask  ─┬▶ checkLaunch ─▶ launch ─▶ RunTask to the agent
//	                   ├▶ launchGroup ─┘
//	                   ├▶ resize ─▶ ResizeTask to the agent
//	                   └▶ convert ─▶ ApplyOperation to the agent

// acceptance is the state of an ACCEPT call while its operations are being applied.
type acceptance struct {
	framework *framework.Member  // the caller
	agent     *agent             // the agent of the offers
	role      string             // the role that the offers were made for
	creators  operation.Creators // the principals whose persistent volumes the call may use
	grant     *grant.Grant       // what the containers of the call may use
	remaining resources.Tally    // offered resources that no operation has consumed yet; still allocated to the role
	routes    *routing.Table     // the cluster network
	now       time.Time          // the time of the call
	evasion   error              // set if using more resources in the role would evade the caller's quota
	crowded   error              // set if the framework has too many different resources on the agent to launch more tasks
	work      int                // how much of its budget the call has spent; see spend
	volumes   operation.Volumes  // those of the agent
	// shared has the copies of shared volumes that launches have taken. They stay in remaining for later tasks, and the allocator
	// counts one copy for each task or executor, so allocateShared must add them.
	shared resources.Tally
	ports  *allocator.PortShare // what the account uses or has reserved; nil until checkPorts needs it

	grants   map[string]*grant.Grant      // see SchedulerCall.Grants
	secrets  map[*v1.TaskInfo]int         // see SchedulerCall.SecretBytes
	sizes    map[*v1.TaskInfo]bounds.Size // see SchedulerCall.MeasureTasks
	gap      bool                         // one of the offers is a gap offer
	backfill time.Duration                // the offer.Offer.Backfill of that one
	resized  map[ids.TaskID]bool          // the tasks that the call has resized
}

// accept performs ACCEPT.
func (c *Core) accept(f *framework.Member, ev SchedulerCall) {
	call := ev.Call.GetAccept()
	// For the metrics, a LAUNCH without tasks counts as a decline.
	for _, op := range call.GetOperations() {
		if op.GetType() != v1.Offer_Operation_LAUNCH {
			continue
		}
		if len(op.GetLaunch().GetTaskInfos()) > 0 {
			c.counts[MessagesLaunchTasks]++
		} else {
			c.counts[MessagesDeclineOffers]++
		}
	}
	if needsNoOffer(call) {
		acc := &acceptance{framework: f}
		c.releaseTogether(func() {
			for _, op := range call.GetOperations() {
				if c.filterForbidden(f, op, ev.Forbidden) {
					c.resize(acc, op)
				}
			}
		})
		return
	}
	offers, err := f.Offers.Find(call.GetOfferIds())
	if err != nil {
		c.refuseAccept(f, call, errs.Text(err))
		return
	}
	ev.MeasureTasks() // only for a caller that has not
	// Find guarantees at least one offer, and that all have the same agent and role.
	acc := &acceptance{
		framework: f, agent: c.agents[offers[0].Agent], role: offers[0].Role, creators: ev.Creators, grant: ev.Grant,
		routes: c.routes, now: c.now, grants: ev.Grants, secrets: ev.SecretBytes, sizes: ev.sizes,
	}
	refusal := offer.RefusalTime(call.GetFilters())
	for _, o := range offers {
		f.Counts.OffersAccepted++
		c.offers.Remove(o)
		acc.remaining.Add(o.Resources)
		acc.gap, acc.backfill = acc.gap || o.Gap, max(acc.backfill, o.Backfill)
	}
	offered := acc.remaining.Resources()
	acc.volumes.Total = acc.agent.Total
	acc.crowded = checkItems(c.alloc.AllocationOf(acc.agent.ID, f.ID))
	acc.evasion = c.checkQuota(ev, acc.role)
	forbidden := forbidGrowth(ev.Forbidden, call, acc.evasion)
	c.releaseTogether(func() {
		for _, op := range call.GetOperations() {
			// filterForbidden tells f what failed authorization, and removes such tasks from a LAUNCH.
			if allowed := c.filterForbidden(f, op, forbidden); allowed {
				c.operate(acc, op)
			}
		}
	})
	c.allocateShared(acc)
	// The unused resources count as declined, and are withheld from f for as long as its filters ask.
	remaining := acc.remaining.Resources()
	// A framework that launches only borrowers has declined the regular resources, and may still be waiting for more of them.
	release := func(left, all resources.Resources) {
		if !left.IsEmpty() {
			must(c.alloc.Release(c.now, allocator.Release{
				Framework: f.ID, Agent: acc.agent.ID, Resources: left, Refuse: refusal, Declined: left.Equal(all), Gap: acc.gap,
			}))
		}
	}
	left, regular := remaining.NonRevocable(), offered.NonRevocable()
	release(left, regular)
	release(remaining.Revocable(), offered.Revocable())
	if !left.Equal(regular) {
		c.alloc.Launched(c.now, f.ID, acc.role, acc.agent.ID, regular.Quantities().Minus(left.Quantities()))
		c.vacancies.Launched(c.now, vacancy.Key{Framework: f.ID, Role: acc.role, Agent: acc.agent.ID}, allocator.PlainAmount(left))
	}
	// Run the allocator early only if the call set a refusal or used some resources. Otherwise the
	// framework could be offered the same resources in a busy loop.
	if refusal != 0 || !remaining.Equal(offered) {
		c.cycle.Request(c.now, acc.agent.ID)
	}
}

// allocateShared passes acc.shared on to the allocator.
func (c *Core) allocateShared(acc *acceptance) {
	if shared := acc.shared.Resources(); !shared.IsEmpty() {
		must(c.alloc.AllocateShared(acc.agent.ID, acc.framework.ID, shared))
		acc.shared = resources.Tally{}
	}
}

// left describes acc.remaining for an error.
func (acc *acceptance) left() string {
	if !acc.remaining.IsSmall() {
		return "less than that"
	}
	return brief(acc.remaining.Resources())
}

// refuseAccept answers a call whose offers can't be used. It takes back those that are still
// outstanding, and reports that the tasks were dropped and the operations failed.
func (c *Core) refuseAccept(f *framework.Member, call *scheduler.Call_Accept, why string) {
	for _, p := range call.GetOfferIds() {
		if o := f.Offers.Get(ids.OfferID(p.GetValue())); o != nil {
			c.returnOffer(o, 0 /* refusal */)
		}
	}
	for _, op := range call.GetOperations() {
		if isLaunch(op) {
			c.refuseTasks(f, tasksOf(op), workload.Outcome{
				State: v1.TaskState_TASK_DROPPED, Reason: v1.TaskStatus_REASON_INVALID_OFFERS, Message: "task launched with invalid offers: " + why,
			})
		} else if isResize(op) {
			c.refuseResize(f, op, "invalid offers: "+why)
		} else {
			c.refuseOperation(f, op, "operation attempted with invalid offers: "+why)
		}
	}
}

// taskError is the outcome of a task that the master does not launch.
func taskError(reason v1.TaskStatus_Reason, why string) workload.Outcome {
	return workload.Outcome{State: v1.TaskState_TASK_ERROR, Reason: reason, Message: why}
}

func isLaunch(op *v1.Offer_Operation) bool {
	return op.GetType() == v1.Offer_Operation_LAUNCH || op.GetType() == v1.Offer_Operation_LAUNCH_GROUP
}

// tasksOf returns the tasks that an operation launches.
func tasksOf(op *v1.Offer_Operation) []*v1.TaskInfo {
	if op.GetType() == v1.Offer_Operation_LAUNCH_GROUP {
		return op.GetLaunchGroup().GetTaskGroup().GetTasks()
	}
	return op.GetLaunch().GetTaskInfos()
}

// operate performs one operation with the remaining offered resources.
func (c *Core) operate(acc *acceptance, op *v1.Offer_Operation) {
	switch {
	case isResize(op):
		c.resize(acc, op)
	case !isLaunch(op) && acc.gap:
		c.refuseOperation(acc.framework, op, "a gap offer is only for launches")
	case !isLaunch(op):
		c.convert(acc, op)
	case op.Id != nil:
		c.refuseTasks(acc.framework, tasksOf(op),
			taskError(v1.TaskStatus_REASON_TASK_INVALID,
				"operation "+op.GetType().String()+" can't have an id: its result is reported in task status updates"))
	case op.GetType() == v1.Offer_Operation_LAUNCH_GROUP:
		c.launchGroup(acc, op.GetLaunchGroup())
	default:
		for _, task := range tasksOf(op) {
			c.launchTask(acc, task)
		}
	}
}

// refuseTasks sends f a terminal status update for each of the tasks, which were not launched.
func (c *Core) refuseTasks(f *framework.Member, tasks []*v1.TaskInfo, outcome workload.Outcome) {
	outcome.Message = readable.Cut(outcome.Message, bounds.Line.Bytes) // each task repeats it
	for _, task := range tasks {
		s := f.Work.NewStatus(c.now, ids.TaskID(task.GetTaskId().GetValue()), ids.AgentID(task.GetAgentId().GetValue()), outcome)
		c.countEnd(f, s)
		c.workload.RememberRefusal(f.Work, task, s)
		c.send(f, updateEvent(s))
		c.trace(Info, "task refused", "task_id", task.GetTaskId().GetValue(), "framework_id", string(f.ID), "reason", outcome.Message)
	}
}

// refuseOperation reports that an operation was not performed. An operation without an ID
// gets no status updates, so its failure is only logged.
func (c *Core) refuseOperation(f *framework.Member, op *v1.Offer_Operation, why string) {
	if op.Id == nil {
		c.dropCall(Warn, f, "operation dropped", "reason", why)
		return
	}
	c.counts[DroppedMessages]++
	c.send(f, operationEvent(&v1.OperationStatus{
		OperationId: op.Id,
		State:       v1.OperationState_OPERATION_ERROR.Enum(),
		Message:     proto.String(why),
	}))
}
