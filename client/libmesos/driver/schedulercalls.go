package driver

import (
	"context"
	"errors"
	"slices"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/followup"
)

// This file contains the SchedulerDriver methods that send calls to the master. They return at
// once: d.call queues the work for a single goroutine, the call goroutine (see lifecycle).

// send queues a call to the master and returns the driver's status. Without a subscription the call
// is dropped, because the framework has been notified through Disconnected, and any offers in the
// call would be invalid after resubscribing.
func (d *SchedulerDriver) send(c *wire.Call) Status {
	return d.call(func(ctx context.Context) {
		if client := d.subscribedClient(); client != nil {
			d.logCallError(c.GetType().String(), client.Call(ctx, c))
		}
	})
}

// insist is like send, for the calls that the client repeats until they take effect. They are not
// dropped without a subscription.
func (d *SchedulerDriver) insist(c *wire.Call) Status {
	return d.call(func(ctx context.Context) {
		if d.client != nil {
			d.logCallError(c.GetType().String(), d.client.Call(ctx, c))
		}
	})
}

// Launch starts tasks on offers of one agent. Without tasks it declines the offers.
func (d *SchedulerDriver) Launch(offers []*v1.OfferID, tasks []*v1.TaskInfo, filters *v1.Filters) Status {
	if len(tasks) == 0 {
		return d.Decline(offers, filters)
	}
	return d.Accept(offers, []*v1.Offer_Operation{{
		Type:   v1.Offer_Operation_LAUNCH.Enum(),
		Launch: &v1.Offer_Operation_Launch{TaskInfos: tasks},
	}}, filters)
}

// Accept performs operations on offers of one agent. If the call fails, the framework learns the
// fate of its tasks in one of three ways:
//
//   - Without a subscription, the driver reports them as lost.
//   - If the master rejects the call, the driver reports TASK_ERROR.
//   - If the outcome is unknown, the client subscribes again and reconciles them.
func (d *SchedulerDriver) Accept(offers []*v1.OfferID, ops []*v1.Offer_Operation, filters *v1.Filters) Status {
	return d.call(func(ctx context.Context) {
		call := &wire.Call{Type: wire.Call_ACCEPT.Enum(), Accept: &wire.Call_Accept{OfferIds: offers, Operations: ops, Filters: filters}}
		client, err := d.subscribedClient(), scheduler.ErrDisconnected
		if client != nil {
			err = client.Call(ctx, call)
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		tasks := followup.Launched(call)
		var refused *scheduler.RefusedError
		switch {
		case client == nil:
			d.reportNotLaunched(tasks, v1.TaskState_TASK_LOST, v1.TaskStatus_REASON_MASTER_DISCONNECTED, "Master disconnected")
		case errors.As(err, &refused) && !errors.Is(err, errs.Unavailable):
			d.reportNotLaunched(tasks, v1.TaskState_TASK_ERROR, v1.TaskStatus_REASON_TASK_INVALID, refused.Message)
		}
		d.logCallError("ACCEPT", err)
	})
}

// Decline declines offers.
func (d *SchedulerDriver) Decline(offers []*v1.OfferID, filters *v1.Filters) Status {
	return d.send(&wire.Call{Type: wire.Call_DECLINE.Enum(), Decline: &wire.Call_Decline{OfferIds: offers, Filters: filters}})
}

// Kill asks the master to kill a task.
func (d *SchedulerDriver) Kill(task *v1.TaskID) Status {
	return d.insist(&wire.Call{Type: wire.Call_KILL.Enum(), Kill: &wire.Call_Kill{TaskId: task}})
}

// Revive asks for offers again, for the given roles or, if roles is empty, for all roles.
func (d *SchedulerDriver) Revive(roles []string) Status {
	return d.call(func(ctx context.Context) {
		d.amendPendingUpdate(roles, false /* suppress */)
		if d.client != nil { // even without a subscription, because the client remembers the roles for the next one
			d.logCallError("REVIVE", d.client.Revive(ctx, roles...))
		}
	})
}

// Suppress stops offers for the given roles or, if roles is empty, for all roles.
func (d *SchedulerDriver) Suppress(roles []string) Status {
	return d.call(func(ctx context.Context) {
		d.amendPendingUpdate(roles, true /* suppress */)
		if d.client != nil { // even without a subscription, because the client remembers the roles for the next one
			d.logCallError("SUPPRESS", d.client.Suppress(ctx, roles...))
		}
	})
}

// Request tells the master which resources the framework waits for.
func (d *SchedulerDriver) Request(requests []*v1.Request) Status {
	return d.send(&wire.Call{Type: wire.Call_REQUEST.Enum(), Request: &wire.Call_Request{Requests: requests}})
}

// Acknowledge acknowledges a status update, so that the agent stops repeating it.
func (d *SchedulerDriver) Acknowledge(s *v1.TaskStatus) Status {
	if len(s.GetUuid()) == 0 {
		return d.Status() // an update without a UUID needs no acknowledgement
	}
	return d.send(&wire.Call{Type: wire.Call_ACKNOWLEDGE.Enum(), Acknowledge: &wire.Call_Acknowledge{
		AgentId: s.GetAgentId(), TaskId: s.GetTaskId(), Uuid: s.GetUuid(),
	}})
}

// Reconcile asks for the states of the given tasks or, if statuses is empty, of all tasks.
func (d *SchedulerDriver) Reconcile(statuses []*v1.TaskStatus) Status {
	r := &wire.Call_Reconcile{}
	for _, s := range statuses {
		r.Tasks = append(r.Tasks, &wire.Call_Reconcile_Task{TaskId: s.GetTaskId(), AgentId: s.GetAgentId()})
	}
	return d.insist(&wire.Call{Type: wire.Call_RECONCILE.Enum(), Reconcile: r})
}

// Message sends bytes to an executor; they may be lost.
func (d *SchedulerDriver) Message(executor *v1.ExecutorID, agent *v1.AgentID, data []byte) Status {
	return d.send(&wire.Call{Type: wire.Call_MESSAGE.Enum(), Message: &wire.Call_Message{ExecutorId: executor, AgentId: agent, Data: data}})
}

// Update changes the framework's description, now and for later subscriptions. Without a
// subscription, the change is sent as soon as there is one.
func (d *SchedulerDriver) Update(framework *v1.FrameworkInfo, suppressed []string, constraints *wire.OfferConstraints) Status {
	u := &wire.Call_UpdateFramework{FrameworkInfo: withDefaults(framework), SuppressedRoles: suppressed, OfferConstraints: constraints}
	return d.call(func(ctx context.Context) {
		d.pendingUpdate = u
		d.sendPendingUpdate(ctx)
	})
}

// sendPendingUpdate sends d.pendingUpdate, and keeps it for another attempt unless the master
// accepts it. It must be called on the call goroutine.
func (d *SchedulerDriver) sendPendingUpdate(ctx context.Context) {
	client := d.subscribedClient()
	if client == nil || d.pendingUpdate == nil {
		return
	}
	err := client.UpdateFramework(ctx, d.pendingUpdate)
	if err == nil {
		d.pendingUpdate = nil
	}
	d.updateRefused = err != nil && !errors.Is(err, errs.Unavailable)
	d.logCallError("UPDATE_FRAMEWORK", err)
}

// retryPendingUpdate is sendPendingUpdate, unless the master has refused the update. The master itself adds a refused role once it
// is allowed.
func (d *SchedulerDriver) retryPendingUpdate(ctx context.Context) {
	if !d.updateRefused {
		d.sendPendingUpdate(ctx)
	}
}

// amendPendingUpdate applies a Suppress or Revive to the unsent Update, if there is one. An Update
// carries the whole list of suppressed roles, so sending an outdated list would undo the Suppress or
// Revive. An empty roles means all roles. It must be called on the call goroutine.
func (d *SchedulerDriver) amendPendingUpdate(roles []string, suppress bool) {
	u := d.pendingUpdate
	if u == nil {
		return
	}
	affected := func(role string) bool { return len(roles) == 0 || slices.Contains(roles, role) }
	if !suppress {
		u.SuppressedRoles = slices.DeleteFunc(slices.Clone(u.GetSuppressedRoles()), affected)
		return
	}
	for _, role := range u.GetFrameworkInfo().GetRoles() {
		if affected(role) && !slices.Contains(u.GetSuppressedRoles(), role) {
			u.SuppressedRoles = append(slices.Clip(u.GetSuppressedRoles()), role)
		}
	}
}
