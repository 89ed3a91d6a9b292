package tenant

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"mezzo/access/guard"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/grant"
	"mezzo/client/scheduler"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/messages"
)

// maxResizes limits the operations in one call, so that it does not keep the master busy for long.
const maxResizes = 1000

// perform makes the calls that the core asks for, and acknowledges the updates whose results are saved. If a call fails,
// it subscribes again: the core then asks the master what has happened.
func (t *tenant) perform(ctx context.Context, e *effect.Effects) {
	f := t.framework
	unacked, later := t.core.HoldBack(t.unacked)
	t.unacked = later
	if f == nil || !f.subscribed {
		return // agents repeat their updates
	}
	limit := maxCalls
	if time.Since(f.limited) < cautionTime {
		limit = 1
	}
	calls := newCalls(ctx, limit)
	defer calls.close()
	if err := t.callMaster(ctx, calls, e, unacked); err != nil && ctx.Err() == nil {
		if calls.limited.Load() {
			f.limited = time.Now()
		}
		t.log.Warn("a call of the framework failed; subscribing again", "err", err)
		(*f.renew.Load())()
		t.disconnected(f)
	}
}

// callMaster makes the calls of perform, in steps. It begins no further call after one has failed.
func (t *tenant) callMaster(ctx context.Context, calls *calls, e *effect.Effects, unacked []*v1.TaskStatus) error {
	client, filter := t.framework.client, messages.Filter(false /* marked */)
	step := func(wanted bool, call func() error) {
		if wanted {
			calls.wait()
			calls.start(call)
			calls.wait()
		}
	}
	for _, k := range e.Kill {
		var policy *v1.KillPolicy
		if grace := t.core.OneOffs().GraceOf(k.Task); grace != nil {
			policy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: new(int64(*grace))}}
		} else if t.core.SkipsDrain(k.Task) {
			policy = &v1.KillPolicy{SkipDrain: new(true)}
		}
		calls.start(func() error { return client.Kill(ctx, ids.TaskID(k.Task).Proto(), agentID(k.Agent), policy) })
	}
	for _, ref := range e.Verify {
		t.verify(ctx, ref)
	}
	tasks := make([]*wire.Call_Reconcile_Task, len(e.Reconcile))
	for i, r := range e.Reconcile {
		tasks[i] = &wire.Call_Reconcile_Task{TaskId: ids.TaskID(r.Task).Proto(), AgentId: agentID(r.Agent)}
	}
	step(len(tasks) > 0, func() error { return client.Reconcile(ctx, tasks...) })
	step(e.ReconcileAll, func() error { return client.Reconcile(ctx) })
	for batch := range slices.Chunk(messages.Resizes(e.Resize), maxResizes) {
		calls.start(func() error { return client.Accept(ctx, nil, batch, nil) })
	}
	step(len(e.Reroute) > 0, t.reroute(e.Reroute))
	refused := make([][]event.Refused, len(e.Accept))
	logins := map[string]bool{}
	for i, a := range e.Accept {
		var infos []*v1.TaskInfo
		unfit := slices.Concat(t.refuseForeignNames(&a), t.unsealEnv(&a))
		infos, refused[i] = messages.Tasks(a, t.secretForTask)
		refused[i] = append(refused[i], unfit...)
		if err := t.addLogins(infos, logins); err != nil {
			calls.wait()
			return err
		}
		grants := map[string]*grant.Grant{}
		for _, l := range a.Launches {
			grants[l.Task] = t.policy().Current(l.Grant)
		}
		calls.start(func() error { return accept(guard.WithGrants(ctx, grants), client, a, infos, &refused[i]) })
	}
	step(len(e.Decline) > 0, func() error { return client.Decline(ctx, filter, offers(e.Decline)...) })
	step(len(e.DeclineMarked) > 0, func() error {
		return client.Decline(ctx, messages.Filter(true /* marked */), offers(e.DeclineMarked)...)
	})
	refusal := ""
	step(e.RequestGangs, func() error {
		return unlessRefused(client.Call(ctx, messages.Request(t.team, e)), &refusal)
	})
	step(len(e.AcceptInverse) > 0, func() error { return client.AcceptInverseOffers(ctx, filter, offerIDs(e.AcceptInverse)...) })
	step(len(e.DeclineInverse) > 0, func() error {
		return client.DeclineInverseOffers(ctx, filter, offerIDs(e.DeclineInverse)...)
	})
	step(e.Revive, func() error { return client.Revive(ctx) })
	step(e.Suppress, func() error { return client.Suppress(ctx) })
	for _, s := range unacked {
		calls.start(func() error { return client.Acknowledge(ctx, s) })
	}
	calls.wait()
	for _, r := range slices.Concat(refused...) {
		t.handle(r)
	}
	if refusal != "" {
		t.handle(event.GangsRefused{Reason: refusal})
	}
	return calls.err()
}

// unlessRefused returns err, unless the master has rejected the call as invalid. In that case it sets reason and returns nil.
func unlessRefused(err error, reason *string) error {
	refusal, ok := errors.AsType[*scheduler.RefusedError](err)
	if !ok || errors.Is(err, scheduler.ErrDisconnected) || refusal.Status != http.StatusBadRequest {
		return err
	}
	*reason = "the master refuses the request: " + refusal.Message
	return nil
}

// accept launches and resizes tasks with the offers of one agent. It adds new tasks to refused if they certainly reach no agent.
func accept(ctx context.Context, client *scheduler.Client, a effect.Accept, tasks []*v1.TaskInfo, refused *[]event.Refused) error {
	if operations := messages.Operations(a, tasks); len(operations) > 0 {
		err := client.Accept(ctx, offers(a.Offers), operations, messages.Filter(a.Marked))
		refusal, ok := errors.AsType[*scheduler.RefusedError](err)
		if !ok || errors.Is(err, scheduler.ErrDisconnected) || refusal.Status/100 != 4 {
			return err
		}
		for _, task := range tasks {
			*refused = append(*refused, event.Refused{Task: task.GetTaskId().GetValue(), Reason: refusal.Message})
		}
	}
	return client.Decline(ctx, messages.Filter(a.Marked), offers(a.Offers)...)
}

// agentID returns nil for an agent that is not known.
func agentID(id string) *v1.AgentID {
	if id == "" {
		return nil
	}
	return &v1.AgentID{Value: &id}
}

func offerIDs(values []string) (all []*v1.OfferID) {
	for _, value := range values {
		all = append(all, &v1.OfferID{Value: &value})
	}
	return all
}

// offers returns offers that have only their IDs, which is all that the client reads.
func offers(values []string) (all []*v1.Offer) {
	for _, id := range offerIDs(values) {
		all = append(all, &v1.Offer{Id: id})
	}
	return all
}
