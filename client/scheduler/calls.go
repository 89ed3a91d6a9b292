package scheduler

import (
	"context"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
)

// Launch starts tasks on an offer. The master offers the remaining resources again. If it
// fails, see Accept.
func (c *Client) Launch(ctx context.Context, offer *v1.Offer, tasks ...*v1.TaskInfo) error {
	op := &v1.Offer_Operation{
		Type:   v1.Offer_Operation_LAUNCH.Enum(),
		Launch: &v1.Offer_Operation_Launch{TaskInfos: tasks},
	}
	return c.Accept(ctx, []*v1.Offer{offer}, []*v1.Offer_Operation{op}, nil)
}

// Accept performs operations on offers, which must all be for the same agent and role. filters
// specifies how long the unused resources are withheld from this framework; nil selects the master's
// default of 5 seconds.
//
// After ErrDisconnected the tasks may or may not run, so don't launch them again yet. The client
// reconciles them in the next subscription, and each gets a status update.
func (c *Client) Accept(ctx context.Context, offers []*v1.Offer, ops []*v1.Offer_Operation, filters *v1.Filters) error {
	return c.callOwn(ctx, &wire.Call{
		Type:   wire.Call_ACCEPT.Enum(),
		Accept: &wire.Call_Accept{OfferIds: offerIDs(offers), Operations: ops, Filters: filters},
	})
}

// Resize returns the operation that gives a running task new guaranteed amounts and limits of "cpus" and "mem", without a
// restart. Pass the operation to Accept: with offers of the task's agent if the task grows, and otherwise with none. The result
// arrives in a status update; see v1.Offer_Operation_ResizeTask. The client does not retry the operation.
func Resize(task *v1.TaskID, requests, limits map[string]float64) *v1.Offer_Operation {
	scalars := func(amounts map[string]float64) map[string]*v1.Value_Scalar {
		all := map[string]*v1.Value_Scalar{}
		for name, amount := range amounts {
			all[name] = &v1.Value_Scalar{Value: &amount}
		}
		return all
	}
	return &v1.Offer_Operation{
		Type:       v1.Offer_Operation_RESIZE_TASK.Enum(),
		ResizeTask: &v1.Offer_Operation_ResizeTask{TaskId: task, Requests: scalars(requests), Limits: scalars(limits)},
	}
}

// Decline returns offers to the master. filters specifies how long their resources are withheld from
// this framework; nil selects the master's default of 5 seconds. Decline does nothing if offers is
// empty.
func (c *Client) Decline(ctx context.Context, filters *v1.Filters, offers ...*v1.Offer) error {
	if len(offers) == 0 {
		return nil
	}
	return c.Call(ctx, &wire.Call{
		Type:    wire.Call_DECLINE.Enum(),
		Decline: &wire.Call_Decline{OfferIds: offerIDs(offers), Filters: filters},
	})
}

// AcceptInverseOffers agrees to a planned maintenance of agents.
func (c *Client) AcceptInverseOffers(ctx context.Context, filters *v1.Filters, ids ...*v1.OfferID) error {
	return c.Call(ctx, &wire.Call{
		Type:                wire.Call_ACCEPT_INVERSE_OFFERS.Enum(),
		AcceptInverseOffers: &wire.Call_AcceptInverseOffers{InverseOfferIds: ids, Filters: filters},
	})
}

// DeclineInverseOffers objects to a planned maintenance of agents.
func (c *Client) DeclineInverseOffers(ctx context.Context, filters *v1.Filters, ids ...*v1.OfferID) error {
	return c.Call(ctx, &wire.Call{
		Type:                 wire.Call_DECLINE_INVERSE_OFFERS.Enum(),
		DeclineInverseOffers: &wire.Call_DeclineInverseOffers{InverseOfferIds: ids, Filters: filters},
	})
}

// Kill asks the master to kill a task. agent and policy may be nil. A status update reports when the
// task has terminated. The client repeats the call, also after ErrDisconnected, until the task is
// TASK_KILLING or has ended.
func (c *Client) Kill(ctx context.Context, task *v1.TaskID, agent *v1.AgentID, policy *v1.KillPolicy) error {
	return c.Call(ctx, &wire.Call{
		Type: wire.Call_KILL.Enum(),
		Kill: &wire.Call_Kill{TaskId: task, AgentId: agent, KillPolicy: policy},
	})
}

// Shutdown terminates an executor of the framework, and its tasks.
func (c *Client) Shutdown(ctx context.Context, executor *v1.ExecutorID, agent *v1.AgentID) error {
	return c.Call(ctx, &wire.Call{
		Type:     wire.Call_SHUTDOWN.Enum(),
		Shutdown: &wire.Call_Shutdown{ExecutorId: executor, AgentId: agent},
	})
}

// Acknowledge confirms a status update. Until then the agent repeats it. An update
// without a UUID needs no acknowledgement; for such an update Acknowledge does nothing.
func (c *Client) Acknowledge(ctx context.Context, s *v1.TaskStatus) error {
	if len(s.GetUuid()) == 0 {
		return nil
	}
	return c.callOwn(ctx, &wire.Call{
		Type:        wire.Call_ACKNOWLEDGE.Enum(),
		Acknowledge: &wire.Call_Acknowledge{AgentId: s.GetAgentId(), TaskId: s.GetTaskId(), Uuid: s.GetUuid()},
	})
}

// AcknowledgeOperation confirms an update about an operation, as Acknowledge does for
// tasks.
func (c *Client) AcknowledgeOperation(ctx context.Context, s *v1.OperationStatus) error {
	if s.GetUuid() == nil || s.GetOperationId() == nil {
		return nil
	}
	return c.Call(ctx, &wire.Call{
		Type: wire.Call_ACKNOWLEDGE_OPERATION_STATUS.Enum(),
		AcknowledgeOperationStatus: &wire.Call_AcknowledgeOperationStatus{
			AgentId:            s.GetAgentId(),
			ResourceProviderId: s.GetResourceProviderId(),
			Uuid:               s.GetUuid().GetValue(),
			OperationId:        s.GetOperationId(),
		},
	})
}

// Reconcile asks for the current state of tasks, or of all tasks of the framework if
// none is given. The master answers with updates, but not about tasks whose agent has yet to
// reregister. The client therefore asks again, also after ErrDisconnected, until each of the given
// tasks has had an update.
func (c *Client) Reconcile(ctx context.Context, tasks ...*wire.Call_Reconcile_Task) error {
	return c.Call(ctx, &wire.Call{
		Type:      wire.Call_RECONCILE.Enum(),
		Reconcile: &wire.Call_Reconcile{Tasks: tasks},
	})
}

// Message sends data to an executor of the framework. Delivery is not guaranteed.
func (c *Client) Message(ctx context.Context, executor *v1.ExecutorID, agent *v1.AgentID, data []byte) error {
	return c.Call(ctx, &wire.Call{
		Type:    wire.Call_MESSAGE.Enum(),
		Message: &wire.Call_Message{ExecutorId: executor, AgentId: agent, Data: data},
	})
}

// Request describes the resources that the framework needs. Among frameworks that are
// equally entitled to resources, the master then prefers this one. Each call replaces
// the requests of the previous call; a call without requests withdraws them.
//
// Errors: *RefusedError, with the reason, if no agent could ever satisfy a request.
func (c *Client) Request(ctx context.Context, requests ...*v1.Request) error {
	return c.Call(ctx, &wire.Call{
		Type:    wire.Call_REQUEST.Enum(),
		Request: &wire.Call_Request{Requests: requests},
	})
}

// RequestGangs asks for all-or-nothing offers, the preferred gang first. Handler.Offers gets all offers for a gang in one
// call, each with the gang's ID. A gang is offered once, so another attempt needs a new ID.
//
// Each call replaces the gangs and the requests of the previous one, as Request does. The master forgets the gangs when
// the subscription ends, so call RequestGangs in Handler.Subscribed.
//
// Errors: *RefusedError, with the reason, if a gang is invalid. Handler.Gangs reports a gang that does not fit.
func (c *Client) RequestGangs(ctx context.Context, gangs ...*wire.Call_Request_Gang) error {
	return c.Call(ctx, &wire.Call{Type: wire.Call_REQUEST.Enum(), Request: &wire.Call_Request{Gangs: gangs}})
}

// UpdateFramework changes the framework's info, suppressed roles and offer constraints. The client
// fills in the framework ID, and sends the new values whenever it resubscribes.
//
// Errors: *RefusedError with the status 403, if a role is refused. The master then applies the rest, and adds that role
// once it is allowed. This lasts only for the current subscription, so repeat the call in the next one.
func (c *Client) UpdateFramework(ctx context.Context, u *wire.Call_UpdateFramework) error {
	u = proto.CloneOf(u)
	if u.GetFrameworkInfo() != nil {
		u.FrameworkInfo.Id = c.FrameworkID()
	}
	if err := c.Call(ctx, &wire.Call{Type: wire.Call_UPDATE_FRAMEWORK.Enum(), UpdateFramework: u}); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscribe = &wire.Call_Subscribe{
		FrameworkInfo:    u.GetFrameworkInfo(),
		SuppressedRoles:  u.GetSuppressedRoles(),
		OfferConstraints: u.GetOfferConstraints(),
	}
	return nil
}

// Teardown removes the framework and kills all its tasks. Then Run returns nil.
func (c *Client) Teardown(ctx context.Context) error {
	// The master may close the stream before it answers, so set the flag first. It keeps Run from
	// treating that as a failure and subscribing again.
	c.setTearingDown(true)
	if err := c.Call(ctx, &wire.Call{Type: wire.Call_TEARDOWN.Enum()}); err != nil {
		c.setTearingDown(false)
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stop(errTornDown) // ends Run
	return nil
}

func (c *Client) setTearingDown(tearingDown bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tearingDown = tearingDown
}

func offerIDs(offers []*v1.Offer) []*v1.OfferID {
	ids := make([]*v1.OfferID, len(offers))
	for i, o := range offers {
		ids[i] = o.GetId()
	}
	return ids
}
