package core

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/link"
	"mezzo/master/framework"
	"mezzo/master/operation"
	"mezzo/master/validation"
	"mezzo/master/workload"
)

// This file handles RESIZE_TASK. As with other operations, the master changes its own state at once, and the agent's
// next Hello corrects it if the message is lost. docs/design/allocation.md#resizing-a-running-task gives the reasons.

func isResize(op *v1.Offer_Operation) bool { return op.GetType() == v1.Offer_Operation_RESIZE_TASK }

// resizedID returns the ID of the task that a RESIZE_TASK names.
func resizedID(op *v1.Offer_Operation) ids.TaskID {
	return ids.TaskID(op.GetResizeTask().GetTaskId().GetValue())
}

// needsNoOffer reports whether an ACCEPT names no offer and only resizes tasks. A full agent is not offered, but its
// tasks can still shrink, and get other limits.
func needsNoOffer(call *scheduler.Call_Accept) bool {
	ops := call.GetOperations()
	isOther := func(op *v1.Offer_Operation) bool { return !isResize(op) }
	return len(call.GetOfferIds()) == 0 && len(ops) > 0 && !slices.ContainsFunc(ops, isOther)
}

// resize performs one RESIZE_TASK. acc has no agent if the call names no offer.
func (c *Core) resize(acc *acceptance, op *v1.Offer_Operation) {
	f, limits := acc.framework, op.GetResizeTask().GetLimits()
	t := f.Work.Task(resizedID(op))
	if t == nil {
		c.refuseResize(f, op, "")
		return
	}
	a := c.agents[t.Agent]
	if err := acc.spend(0, acc.remaining.Resources, func() resources.Resources { return t.Resources }); err != nil {
		c.refuseResize(f, op, errs.Text(err))
		return
	}
	gained, freed, err := operation.Resize(op, t.Resources, acc.remaining.Resources())
	res := t.Resources.MustSub(freed).Add(gained)
	if err == nil {
		err = acc.checkResizable(a, t, c.gangs.backfillTasks[a.ID])
	}
	if err == nil {
		err = validation.Limits(limits, res)
	}
	if err == nil {
		err = acc.checkResizedPorts(c, a, t, res)
	}
	if err == nil && res.Len() > t.Resources.Len() {
		err = checkResizedLength(res)
	}
	if err == nil && !gained.IsEmpty() {
		err = acc.evasion
	}
	if err != nil {
		c.refuseResize(f, op, errs.Text(err))
		return
	}
	if acc.resized == nil {
		acc.resized = map[ids.TaskID]bool{}
	}
	acc.resized[t.ID] = true
	acc.remaining.MustSub(gained)
	t = c.workload.Resize(t, res, limits)
	c.sendAgent(a, &link.FromMaster{Message: &link.FromMaster_ResizeTask{ResizeTask: &link.ResizeTask{
		FrameworkId: f.ID.Proto(), TaskId: t.ID.Proto(), Resources: t.Info.GetResources(), Limits: limits,
		Proofs: c.prove(a, []*workload.Task{t}, nil),
	}}})
	if !freed.IsEmpty() {
		c.releaseUsed(f.ID, a.ID, freed)
	}
	c.trace(Info, "task resized", "task_id", string(t.ID), "framework_id", string(f.ID), "agent_id", string(a.ID), "resources", res.String())
}

// checkResizedLength limits how much resizes can lengthen a task's description, because no account is charged for those bytes.
func checkResizedLength(res resources.Resources) error {
	const limit = 4 * bounds.KiB
	if proto.Size(&v1.Task{Resources: res.Named("cpus").Add(res.Named("mem")).Proto()}) > limit {
		return invalid("the task's CPUs and memory would take more than %d bytes to describe; use fewer reservations, or shorter labels", limit)
	}
	return nil
}

// executorOf returns the executor of a task on agent a, or nil for a command task.
func executorOf(a *agent, t *workload.Task) *workload.Executor {
	return a.work.Executor(t.Framework, ids.ExecutorID(t.Info.GetExecutorId().GetValue()))
}

// checkResizable returns an error if the call may not resize t, which is on agent a.
func (acc *acceptance) checkResizable(a *agent, t *workload.Task, backfillTasks []*backfillTask) error {
	_, killed := a.work.Killed(t)
	x := executorOf(a, t)
	switch {
	case t.State != v1.TaskState_TASK_RUNNING || killed:
		return invalid("the task is not running, or is being killed")
	case x != nil && x.Info.GetType() != v1.ExecutorInfo_DEFAULT:
		return invalid("a task of a custom executor has no container of its own")
	case !a.Connected:
		return invalid("its agent is not connected")
	case acc.agent != nil && (acc.agent != a || acc.role != t.Role()):
		return invalid("the task is on agent %q in role %q, but the offers are for agent %q and role %q", a.ID, t.Role(), acc.agent.ID, acc.role)
	case acc.gap || slices.ContainsFunc(backfillTasks, func(f *backfillTask) bool { return f.task.Info == t.Info }):
		return invalid("gap offers and their tasks are not for resizing")
	case acc.resized[t.ID]:
		return invalid("this call has resized the task already")
	}
	return nil
}

// refuseResize tells f that a task keeps its size. For an unknown task it answers as reconciliation does.
func (c *Core) refuseResize(f *framework.Member, op *v1.Offer_Operation, why string) {
	if t := f.Work.Task(resizedID(op)); t != nil {
		c.send(f, updateEvent(f.Work.StateOf(c.now, t, v1.TaskStatus_REASON_CONTAINER_UPDATE_FAILED, "resize refused: "+why)))
	} else if resizedID(op) != "" {
		c.reconcile(f, []*scheduler.Call_Reconcile_Task{{TaskId: op.GetResizeTask().GetTaskId()}})
	} else {
		c.dropCall(Warn, f, "resize names no task")
	}
}
